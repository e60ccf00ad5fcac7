// Package keyvalmetrics gives an embedded node all the metrics of the keyval program, so that keyval's alerts
// and dashboard work for it. It is separate from package embedded because it links Prometheus's client.
//
// The node serves the metrics at GET /metrics on its HTTP port. To serve them with the program's own, also
// register the [Collector].
package keyvalmetrics

import (
	"log/slog"
	"net/http"
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/forkbikash/keyval/apps/keyval/internal/observe/metrics"
	"github.com/forkbikash/keyval/apps/keyval/internal/server"
	"github.com/forkbikash/keyval/apps/keyval/internal/server/hooks"
	"github.com/forkbikash/keyval/apps/keyval/internal/server/metered"
	"github.com/forkbikash/keyval/core/httpapi"
	"github.com/forkbikash/keyval/core/service"
)

// A Collector has the metrics of the node that has it in embedded.Config.Metrics. It serves one node at a
// time, and can stay registered while that restarts. It collects nothing while no node serves.
//
// It leaves out go_* and process_*, which the program's registry has. It names no prefix of keys, unless
// the node has the flag -metrics-prefixes.
type Collector struct {
	*slot
	serving atomic.Pointer[metrics.Metrics]
}

// slot is an alias, so that the field is not exported.
type slot = hooks.Slot

// New returns a Collector for embedded.Config.Metrics.
func New() *Collector {
	c := new(Collector)
	c.slot = hooks.NewSlot(c.newAddon, func() { c.serving.Store(nil) })
	return c
}

// Describe implements [prometheus.Collector].
func (*Collector) Describe(to chan<- *prometheus.Desc) {
	for _, d := range metrics.Descriptions() {
		to <- d
	}
}

// Collect implements [prometheus.Collector].
func (c *Collector) Collect(to chan<- prometheus.Metric) {
	if m := c.serving.Load(); m != nil {
		m.Collect(to)
	}
}

// An addon shows the metrics of one start of the node to its collector.
type addon struct {
	*metered.Addon
	collector *Collector
	onClose   func(func() error)
}

func (c *Collector) newAddon(config server.Config, log *slog.Logger, onClose func(func() error)) server.Addon {
	return addon{metered.New(config, log, onClose), c, onClose}
}

func (a addon) Handler(s *service.Service, h *httpapi.Handler) http.Handler {
	a.collector.serving.Store(a.Metrics)
	a.onClose(func() error {
		a.collector.serving.CompareAndSwap(a.Metrics, nil)
		return nil
	})
	return a.Addon.Handler(s, h)
}
