package tracing

import (
	"bytes"
	"cmp"
	"compress/gzip"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/url"
	"os"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	sdk "go.opentelemetry.io/otel/sdk/trace"
	spans "go.opentelemetry.io/proto/otlp/trace/v1"
	"google.golang.org/protobuf/proto"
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

// collector is an otlptrace client that sends spans with OTLP over HTTP. OpenTelemetry's
// otlptracehttp does the same, but depends on grpc-gateway, whose requirements conflict with
// pebble's: programs that use keyval as a library would not build until they resolved that.
type collector struct {
	url    string
	header http.Header
	gzip   bool
	client *http.Client
}

const (
	sendTimeout = 10 * time.Second
	// maxResponseBytes limits how much of a response is read.
	maxResponseBytes = 64 << 10
)

// newCollector returns a client for the collector at endpoint, configured by the standard
// environment variables.
func newCollector(endpoint string, getenv func(string) string) (*collector, error) {
	lookup := func(name string) string {
		return cmp.Or(getenv("OTEL_EXPORTER_OTLP_TRACES_"+name), getenv("OTEL_EXPORTER_OTLP_"+name))
	}
	c := &collector{url: endpoint, gzip: lookup("COMPRESSION") == "gzip", client: &http.Client{
		Timeout: sendTimeout,
		// Headers may hold secrets that only the collector should see.
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}}
	var err error
	if c.header, err = parseHeaders(lookup("HEADERS")); err != nil {
		return nil, err
	}
	if ms := lookup("TIMEOUT"); ms != "" {
		n, err := strconv.ParseUint(ms, 10, 31)
		if err != nil || n == 0 {
			return nil, fmt.Errorf("OTEL_EXPORTER_OTLP_TIMEOUT=%q is not a number of milliseconds", ms)
		}
		c.client.Timeout = time.Duration(n) * time.Millisecond
	}
	transport := http.DefaultTransport.(*http.Transport).Clone()
	if transport.TLSClientConfig, err = tlsFromEnv(lookup); err != nil {
		return nil, err
	}
	c.client.Transport = transport
	return c, nil
}

// parseHeaders parses a list such as api-key=a,tenant=b%20c. Errors do not include the values.
func parseHeaders(list string) (http.Header, error) {
	header := http.Header{}
	for one := range strings.SplitSeq(list, ",") {
		if strings.TrimSpace(one) == "" {
			continue
		}
		name, value, ok := strings.Cut(one, "=")
		value, err := url.PathUnescape(strings.TrimSpace(value))
		if name = strings.TrimSpace(name); !ok || name == "" || err != nil {
			return nil, errors.New("OTEL_EXPORTER_OTLP_HEADERS is not a list such as api-key=secret,tenant=a")
		}
		header.Set(name, value)
	}
	return header, nil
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

// Start implements otlptrace.Client.
func (c *collector) Start(context.Context) error { return nil }

// Stop implements otlptrace.Client.
func (c *collector) Stop(context.Context) error {
	c.client.CloseIdleConnections()
	return nil
}

// UploadTraces implements otlptrace.Client.
func (c *collector) UploadTraces(ctx context.Context, all []*spans.ResourceSpans) error {
	body, err := proto.Marshal(&spans.TracesData{ResourceSpans: all}) // same wire format as an export request
	if err != nil {
		return err
	}
	if c.gzip {
		var smaller bytes.Buffer
		z := gzip.NewWriter(&smaller)
		_, _ = z.Write(body) // into memory
		_ = z.Close()
		body = smaller.Bytes()
	}
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, c.url, bytes.NewReader(body))
	if err != nil {
		return err
	}
	r.Header = c.header.Clone()
	r.Header.Set("Content-Type", "application/x-protobuf")
	if c.gzip {
		r.Header.Set("Content-Encoding", "gzip")
	}
	r.Header["Idempotency-Key"] = nil // lets net/http retry, without sending the header
	resp, err := c.client.Do(r)
	if err != nil {
		return err
	}
	defer resp.Body.Close() //nolint:errcheck // it was only read
	answer, _ := io.ReadAll(io.LimitReader(resp.Body, maxResponseBytes))
	if resp.StatusCode/100 != 2 {
		return fmt.Errorf("%s answered %s %.200q", c.url, resp.Status, answer)
	}
	return nil
}
