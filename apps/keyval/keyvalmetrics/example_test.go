package keyvalmetrics_test

import (
	"context"
	"fmt"
	"log"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/forkbikash/keyval/apps/keyval/embedded"
	"github.com/forkbikash/keyval/apps/keyval/keyvalmetrics"
)

func Example() {
	metrics, registry := keyvalmetrics.New(), prometheus.NewRegistry()
	registry.MustRegister(metrics)
	node, err := embedded.Start(context.Background(), embedded.Config{InMemory: true, HTTPAddr: "localhost:0", RaftAddr: "localhost:0", Metrics: metrics})
	if err != nil {
		log.Fatal(err)
	}
	defer node.Close()

	families, _ := registry.Gather()
	for _, f := range families {
		if f.GetName() == "keyval_has_leader" {
			fmt.Println(f.GetName(), f.GetMetric()[0].GetGauge().GetValue())
		}
	}
	// Output: keyval_has_leader 1
}
