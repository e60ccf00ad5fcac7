package etcdmetrics

import (
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
)

// calls holds the metrics of etcd's API. It implements etcdapi.Meter.
type calls struct {
	started, handled *prometheus.CounterVec
	took             *prometheus.HistogramVec // nil unless the metrics are extensive
	received, sent   prometheus.Counter
}

func newCalls(extensive bool) calls {
	labels := []string{"grpc_type", "grpc_service", "grpc_method"}
	c := calls{
		started:  prometheus.NewCounterVec(prometheus.CounterOpts{Name: "grpc_server_started_total", Help: "Calls of etcd's API that have begun."}, labels),
		handled:  prometheus.NewCounterVec(prometheus.CounterOpts{Name: "grpc_server_handled_total", Help: "Calls of etcd's API that have ended, by their code."}, append(labels, "grpc_code")),
		received: prometheus.NewCounter(prometheus.CounterOpts{Name: "etcd_network_client_grpc_received_bytes_total", Help: "Bytes of gRPC messages from clients."}),
		sent:     prometheus.NewCounter(prometheus.CounterOpts{Name: "etcd_network_client_grpc_sent_bytes_total", Help: "Bytes of gRPC messages to clients."}),
	}
	if extensive {
		c.took = prometheus.NewHistogramVec(prometheus.HistogramOpts{
			Name: "grpc_server_handling_seconds", Help: "Latency of the calls of etcd's API, except those that last as long as their clients want.",
		}, labels)
	}
	return c
}

func (c *calls) collectors() []prometheus.Collector {
	all := []prometheus.Collector{c.started, c.handled, c.received, c.sent}
	if c.took != nil {
		all = append(all, c.took)
	}
	return all
}

// Method implements etcdapi.Meter. The counts of calls that began, succeeded and were unavailable exist
// from the start: the dashboard's panels would otherwise be empty instead of 0.
func (c *calls) Method(service string, m grpc.MethodInfo) (begin func(), end func(codes.Code, time.Duration)) {
	kind := kindOf(m)
	succeeded := c.handled.WithLabelValues(kind, service, m.Name, codes.OK.String())
	c.handled.WithLabelValues(kind, service, m.Name, codes.Unavailable.String())
	latency := sync.OnceValue(func() prometheus.Observer { return c.took.WithLabelValues(kind, service, m.Name) })
	return c.started.WithLabelValues(kind, service, m.Name).Inc, func(code codes.Code, took time.Duration) {
		if code == codes.OK {
			succeeded.Inc()
		} else {
			c.handled.WithLabelValues(kind, service, m.Name, code.String()).Inc()
		}
		if c.took != nil && took >= 0 {
			latency().Observe(took.Seconds())
		}
	}
}

func kindOf(m grpc.MethodInfo) string {
	switch {
	case m.IsClientStream && m.IsServerStream:
		return "bidi_stream"
	case m.IsClientStream:
		return "client_stream"
	case m.IsServerStream:
		return "server_stream"
	}
	return "unary"
}

// Received implements etcdapi.Meter.
func (c *calls) Received(bytes int) { c.received.Add(float64(bytes)) }

// Sent implements etcdapi.Meter.
func (c *calls) Sent(bytes int) { c.sent.Add(float64(bytes)) }
