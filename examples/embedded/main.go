// Command embedded is a small service that counts visits in a keyval node of its own. Three copies form a
// cluster, and keep counting while any two of them run. Each serves its node's metrics with its own.
package main

import (
	"context"
	"errors"
	"flag"
	"log"
	"net/http"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/forkbikash/keyval/apps/keyval/embedded"
	"github.com/forkbikash/keyval/apps/keyval/keyvalmetrics"
)

var requests = promauto.NewCounterVec(prometheus.CounterOpts{Name: "visits_requests_total", Help: "Requests, by status."}, []string{"code"})

func main() {
	config := embedded.Config{JoinToken: os.Getenv("JOIN_TOKEN")} // secures the cluster
	flag.StringVar(&config.Dir, "dir", "data", "the node's data directory")
	flag.StringVar(&config.HTTPAddr, "haddr", "localhost:11000", "the node's HTTP address")
	flag.StringVar(&config.RaftAddr, "raddr", "localhost:12000", "the node's Raft address")
	peers := flag.String("peers", "", "the -haddr of all copies, separated by commas")
	listen := flag.String("listen", "localhost:8080", "the address of the service")
	flag.Parse()
	if *peers != "" {
		config.Join = strings.Split(*peers, ",")
		config.Expect = len(config.Join)
	}
	if err := run(config, *listen); err != nil {
		log.Fatal(err)
	}
}

func run(config embedded.Config, listen string) error {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()

	metrics := keyvalmetrics.New()
	prometheus.MustRegister(metrics)
	config.Metrics = metrics

	node, err := embedded.Start(ctx, config)
	if err != nil {
		return err
	}
	defer node.Close()

	mux := http.NewServeMux()
	mux.Handle("GET /metrics", promhttp.Handler())
	mux.Handle("/", promhttp.InstrumentHandlerCounter(requests, visits(node.Client())))

	web := &http.Server{Addr: listen, Handler: mux, ReadTimeout: 10 * time.Second, WriteTimeout: time.Minute}
	failed := make(chan error, 1)
	go func() { failed <- web.ListenAndServe() }()
	select {
	case err = <-failed:
	case <-node.Done():
		err = node.Err()
	case <-ctx.Done():
	}
	return errors.Join(err, web.Shutdown(context.Background()))
}
