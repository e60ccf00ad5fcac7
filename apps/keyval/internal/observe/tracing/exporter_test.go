package tracing

import (
	"bytes"
	"encoding/pem"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"go.opentelemetry.io/otel/sdk/trace/tracetest"

	"github.com/forkbikash/keyval/apps/keyval/internal/observe/tracing/traceconfig"
	"github.com/forkbikash/keyval/core/httpapi"
)

// A failing collector is logged once, and once more when it recovers.
func TestFailingCollectorIsLoggedOnce(t *testing.T) {
	t.Setenv("OTEL_EXPORTER_OTLP_HEADERS", "api-key=the%20secret")
	t.Setenv("OTEL_EXPORTER_OTLP_COMPRESSION", "gzip")
	var status atomic.Int32
	status.Store(http.StatusServiceUnavailable)
	got := make(chan http.Header, 10)
	to := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		got <- r.Header
		w.WriteHeader(int(status.Load()))
	}))
	defer to.Close()
	endpoint, err := traceconfig.ParseEndpoint(to.URL)
	if err != nil {
		t.Fatal(err)
	}
	var log bytes.Buffer
	tracer, _, err := New(traceconfig.Config{Endpoint: endpoint}, Source{ID: "node0"}, slog.New(slog.NewTextHandler(&log, nil)))
	if err != nil {
		t.Fatal(err)
	}
	send := func() {
		t.Helper()
		r := httptest.NewRequest(http.MethodPut, "/key/a", nil)
		_, end := tracer.begin(r, "/key/{key}", false)
		end(httpapi.TraceEnd{Status: http.StatusOK})
		if err := tracer.provider.ForceFlush(t.Context()); err != nil {
			t.Fatal(err)
		}
		if h := <-got; h.Get("Api-Key") != "the secret" || h.Get("Content-Encoding") != "gzip" {
			t.Errorf("the collector got the header %v", h)
		}
	}
	send()
	send()
	if n := strings.Count(log.String(), "level=WARN"); n != 1 || strings.Contains(log.String(), "secret") {
		t.Errorf("the log says it %d times:\n%s", n, &log)
	}
	status.Store(http.StatusOK)
	send()
	send()
	if n := strings.Count(log.String(), "accepts traces again"); n != 1 || !strings.Contains(log.String(), "lost_spans=2") {
		t.Errorf("the log says that it is back %d times:\n%s", n, &log)
	}
	if err := tracer.Close(); err != nil {
		t.Error(err)
	}
}

// Headers may hold secrets that only the collector should see.
func TestRedirectIsNotFollowed(t *testing.T) {
	other := httptest.NewTLSServer(http.NotFoundHandler())
	defer other.Close()
	ca := filepath.Join(t.TempDir(), "ca.crt")
	if err := os.WriteFile(ca, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: other.Certificate().Raw}), 0o600); err != nil {
		t.Fatal(err)
	}
	t.Setenv("OTEL_EXPORTER_OTLP_CERTIFICATE", ca) // it does not rule out a collector without TLS
	collector := httptest.NewServer(http.RedirectHandler(other.URL, http.StatusFound))
	defer collector.Close()
	sender, err := newSender(t.Context(), collector.URL)
	if err != nil {
		t.Fatal(err)
	}
	err = sender.ExportSpans(t.Context(), tracetest.SpanStubs{{Name: "span"}}.Snapshots())
	if err == nil || !strings.Contains(err.Error(), "302") {
		t.Errorf("got %v, want the redirect as an error", err)
	}
}

func TestMalformedHeadersAreRefused(t *testing.T) {
	for _, list := range []string{"secret", "=secret", "a=b,key=secret%zz"} {
		t.Setenv("OTEL_EXPORTER_OTLP_HEADERS", list)
		_, err := newSender(t.Context(), "http://127.0.0.1:4318")
		if err == nil || !strings.Contains(err.Error(), "OTEL_EXPORTER_OTLP_HEADERS") || strings.Contains(err.Error(), "%zz") {
			t.Errorf("%s: got %v, want an error that names the variable and not its value", list, err)
		}
	}
}

func TestLibraryErrorsGoToLogger(t *testing.T) {
	t.Setenv("OTEL_EXPORTER_OTLP_HEADERS", "api-key=secret,")
	var log bytes.Buffer
	logger := slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelDebug}))
	SetLogger(logger)
	tracer, _, err := New(traceconfig.Config{Endpoint: "http://127.0.0.1:4318/v1/traces"}, Source{}, logger)
	if err != nil {
		t.Fatal(err)
	}
	if err := tracer.Close(); err != nil {
		t.Error(err)
	}
	if got := log.String(); !strings.Contains(got, "parse headers") || strings.Contains(got, "secret") {
		t.Errorf("the log is %q, want the empty item without the secret", got)
	}
}
