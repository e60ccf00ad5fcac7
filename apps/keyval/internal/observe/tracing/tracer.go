package tracing

import (
	"context"
	"log/slog"
	"os"
	"time"

	"github.com/go-logr/logr"
	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/sdk/resource"
	sdk "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/trace"

	"github.com/forkbikash/keyval/apps/keyval/internal/observe/tracing/traceconfig"
)

// Source identifies the traced node.
type Source struct {
	ID, Version, LogStore, Transport string
}

// Tracer sends the traces of a node.
type Tracer struct {
	ratio    float64
	bounds   bounds
	disks    disks
	spans    trace.Tracer
	provider *sdk.TracerProvider
	exporter *exporter
	stop     context.CancelFunc
}

// New returns a tracer and the endpoint that it sends to. Close it after the node is closed.
func New(c traceconfig.Config, s Source, log *slog.Logger) (t *Tracer, endpoint string, err error) {
	if c, err = c.Complete(os.Getenv); err != nil {
		return nil, "", err
	}
	ctx := context.Background()
	sender, err := newSender(ctx, c.Endpoint)
	if err != nil {
		return nil, "", err
	}
	of, err := resource.New(ctx, resource.WithTelemetrySDK(), resource.WithAttributes(
		attribute.String("service.name", "keyval"), attribute.String("service.version", s.Version),
		attribute.String("service.instance.id", s.ID),
		attribute.String("keyval.log_store", s.LogStore), attribute.String("keyval.transport", s.Transport),
	), resource.WithFromEnv())
	if err != nil {
		log.Warn("OTEL_RESOURCE_ATTRIBUTES cannot be read", "error", err)
	}
	t = &Tracer{ratio: *c.Ratio, bounds: newBounds()}
	t.exporter = &exporter{SpanExporter: sender, log: log}
	t.exporter.stopped, t.stop = context.WithCancel(ctx)
	var batches []sdk.BatchSpanProcessorOption
	if os.Getenv("OTEL_BSP_SCHEDULE_DELAY") == "" {
		batches = append(batches, sdk.WithBatchTimeout(time.Second)) // a user may be waiting to see them
	}
	// Sampling is decided before a span starts.
	t.provider = sdk.NewTracerProvider(sdk.WithBatcher(t.exporter, batches...), sdk.WithResource(of), sdk.WithSampler(sdk.AlwaysSample()))
	t.spans = t.provider.Tracer("github.com/forkbikash/keyval/apps/keyval/internal/observe/tracing")
	return t, c.Endpoint, nil
}

// flushTimeout is how long a stopping node waits for its collector.
const flushTimeout = time.Second

// Close flushes the remaining spans, if the collector accepts them in time.
func (t *Tracer) Close() error {
	if t.exporter.lost.Load() > 0 { // the last export failed
		t.stop()
	}
	ctx, cancel := context.WithTimeout(context.Background(), flushTimeout)
	defer cancel()
	defer t.stop()
	_ = t.provider.Shutdown(ctx) // lost spans must not fail the shutdown
	return nil
}

// SetLogger sends the errors of OpenTelemetry in the whole process to log. They would be plain text.
func SetLogger(log *slog.Logger) { otel.SetLogger(logr.FromSlogHandler(log.Handler()).V(4)) }
