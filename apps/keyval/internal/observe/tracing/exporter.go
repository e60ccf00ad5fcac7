package tracing

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/url"
	"os"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"go.opentelemetry.io/otel/exporters/otlp/otlptrace/otlptracehttp"
	sdk "go.opentelemetry.io/otel/sdk/trace"
)

// exporter logs once when the collector stops accepting spans, and once when it recovers. The SDK
// would log every failure, to a process-wide logger.
type exporter struct {
	sdk.SpanExporter
	log     *slog.Logger
	stopped context.Context // done once nothing more should be sent
	lost    atomic.Int64    // spans dropped since the last successful export
}

// ExportSpans implements [sdk.SpanExporter]. It is called by one goroutine at a time.
func (e *exporter) ExportSpans(ctx context.Context, spans []sdk.ReadOnlySpan) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(e.stopped, cancel)()
	err := e.SpanExporter.ExportSpans(ctx, spans)
	switch {
	case err == nil:
		if lost := e.lost.Swap(0); lost > 0 {
			e.log.Info("the collector accepts traces again", "lost_spans", lost)
		}
	case e.stopped.Err() != nil: // the node does not wait for it
	case e.lost.Add(int64(len(spans))) == int64(len(spans)):
		e.log.Warn("the collector does not accept traces: dropping them until it does", "error", err)
	}
	return nil
}

const sendTimeout = 10 * time.Second

// newSender returns an exporter to the collector at endpoint, configured by the standard environment
// variables. It has its own HTTP client, because the default one follows redirects with headers that
// may hold secrets, and goes on without a certificate file that it cannot read.
func newSender(ctx context.Context, endpoint string) (_ sdk.SpanExporter, err error) {
	lookup := func(name string) string {
		return cmp.Or(os.Getenv("OTEL_EXPORTER_OTLP_TRACES_"+name), os.Getenv("OTEL_EXPORTER_OTLP_"+name))
	}
	transport := http.DefaultTransport.(*http.Transport).Clone()
	client := &http.Client{
		Transport: transport, Timeout: sendTimeout,
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
	if ms := lookup("TIMEOUT"); ms != "" {
		n, err := strconv.ParseUint(ms, 10, 31)
		if err != nil || n == 0 {
			return nil, fmt.Errorf("OTEL_EXPORTER_OTLP_TIMEOUT=%q is not a number of milliseconds", ms)
		}
		client.Timeout = time.Duration(n) * time.Millisecond
	}
	if !validHeaders(lookup("HEADERS")) { // the library would go on without them
		return nil, errors.New("OTEL_EXPORTER_OTLP_HEADERS is not a list such as api-key=secret,tenant=a")
	}
	if transport.TLSClientConfig, err = tlsFromEnv(lookup); err != nil {
		return nil, err
	}
	return otlptracehttp.New(ctx, otlptracehttp.WithEndpointURL(endpoint), otlptracehttp.WithHTTPClient(client),
		otlptracehttp.WithTLSClientConfig(nil),               // or certificates in the environment would rule out http://
		otlptracehttp.WithRetry(otlptracehttp.RetryConfig{}), // spans are dropped instead
	)
}

func validHeaders(list string) bool {
	for header := range strings.SplitSeq(list, ",") {
		name, value, ok := strings.Cut(header, "=")
		_, err := url.PathUnescape(value)
		if strings.TrimSpace(header) != "" && (!ok || strings.TrimSpace(name) == "" || err != nil) {
			return false
		}
	}
	return true
}

func tlsFromEnv(lookup func(string) string) (*tls.Config, error) {
	conf := &tls.Config{}
	if file := lookup("CERTIFICATE"); file != "" {
		authorities, err := os.ReadFile(file)
		if err != nil {
			return nil, fmt.Errorf("OTEL_EXPORTER_OTLP_CERTIFICATE: %w", err)
		}
		conf.RootCAs = x509.NewCertPool()
		if !conf.RootCAs.AppendCertsFromPEM(authorities) {
			return nil, fmt.Errorf("OTEL_EXPORTER_OTLP_CERTIFICATE: %s has no certificate", file)
		}
	}
	if file := lookup("CLIENT_CERTIFICATE"); file != "" {
		own, err := tls.LoadX509KeyPair(file, lookup("CLIENT_KEY"))
		if err != nil {
			return nil, fmt.Errorf("OTEL_EXPORTER_OTLP_CLIENT_CERTIFICATE: %w", err)
		}
		conf.Certificates = []tls.Certificate{own}
	}
	return conf, nil
}
