package keyvalmetrics

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/forkbikash/keyval/apps/keyval/embedded"
	"github.com/forkbikash/keyval/apps/keyval/internal/base/address"
	"github.com/forkbikash/keyval/apps/keyval/internal/server"
	"github.com/forkbikash/keyval/apps/keyval/internal/server/addons"
	"github.com/forkbikash/keyval/apps/keyval/plugs"
	"github.com/forkbikash/keyval/client"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func reserve(t *testing.T) string {
	t.Helper()
	port, r, err := address.Reserve(t.Context(), "127.0.0.1")
	must(t, err)
	t.Cleanup(func() { _ = r.Close() })
	return "127.0.0.1:" + port
}

func config(t *testing.T, m embedded.Metrics, flags ...string) embedded.Config {
	t.Helper()
	return embedded.Config{
		Dir: t.TempDir(), HTTPAddr: "127.0.0.1:0", RaftAddr: "127.0.0.1:0", Metrics: m, Flags: flags,
		Logger: slog.New(slog.NewTextHandler(t.Output(), &slog.HandlerOptions{Level: slog.LevelWarn})),
	}
}

func start(t *testing.T, c embedded.Config) *embedded.Node {
	t.Helper()
	n, err := embedded.Start(t.Context(), c)
	must(t, err)
	t.Cleanup(func() { _ = n.Close() })
	return n
}

// startProgram starts a node as the keyval program does, and returns its address.
func startProgram(t *testing.T) string {
	t.Helper()
	env := map[string]string{"KEYVAL_HADDR": reserve(t), "KEYVAL_RADDR": reserve(t), "KEYVAL_LOG_LEVEL": "warn"}
	c, err := server.NewFlags(plugs.Builtin()).Config(func(name string) string { return env[name] })
	must(t, err)
	c.Dir, c.NewRaftPort = t.TempDir(), true
	ctx, stop := context.WithCancel(context.Background())
	stopped := make(chan error)
	go func() { stopped <- addons.Serve(ctx, c, plugs.Builtin(), io.Discard, t.Output()) }()
	t.Cleanup(func() {
		stop()
		must(t, <-stopped)
	})
	return c.HTTPAddr
}

// use writes a key below a prefix, and makes a request outside the stream.
func use(t *testing.T, addr string) {
	t.Helper()
	c, err := client.New([]string{addr}, client.Options{})
	must(t, err)
	defer c.Close()
	_, err = c.Put(t.Context(), "shop/teapot", []byte("12"))
	must(t, err)
	_, err = c.Members(t.Context())
	must(t, err)
}

// scrape returns the sorted names of the families at addr.
func scrape(t *testing.T, addr string) (names []string) {
	t.Helper()
	r, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+addr+"/metrics", nil)
	must(t, err)
	r.Close = true
	resp, err := http.DefaultClient.Do(r)
	must(t, err)
	text, err := io.ReadAll(resp.Body)
	must(t, errors.Join(err, resp.Body.Close()))
	for _, m := range regexp.MustCompile(`(?m)^# TYPE (\S+)`).FindAllSubmatch(text, -1) {
		names = append(names, string(m[1]))
	}
	slices.Sort(names)
	return names
}

// register returns a function like scrape for a registry that has only c.
func register(t *testing.T, c *Collector) func() []string {
	t.Helper()
	registry := prometheus.NewPedanticRegistry()
	must(t, registry.Register(c))
	return func() (names []string) {
		t.Helper()
		families, err := registry.Gather()
		must(t, err)
		for _, f := range families {
			names = append(names, f.GetName())
		}
		return names
	}
}

// await polls until the families include name.
func await(t *testing.T, name string, families func() []string) []string {
	t.Helper()
	for end := time.Now().Add(time.Minute); ; time.Sleep(10 * time.Millisecond) {
		if names := families(); slices.Contains(names, name) {
			return names
		} else if time.Now().After(end) {
			t.Fatalf("got %q, want %s among them", names, name)
		}
	}
}

func without(names []string, pattern string) []string {
	return slices.DeleteFunc(slices.Clone(names), regexp.MustCompile(pattern).MatchString)
}

func TestSameFamiliesAsTheProgram(t *testing.T) {
	t.Parallel()
	m, metricsAddr := New(), reserve(t)
	gather := register(t, m)
	program, n := startProgram(t), start(t, config(t, m, "-metrics-addr", metricsAddr))
	use(t, program)
	use(t, n.Addr())
	atPort := func(addr string) []string {
		return await(t, "keyval_prefix_bytes", func() []string { return scrape(t, addr) })
	}
	atPort(program) // the next scrape counts this one as a request
	atPort(n.Addr())
	all := atPort(program)
	for _, tt := range []struct {
		where     string
		got, want []string
	}{
		{"the node's port", atPort(n.Addr()), all},
		{"-metrics-addr", scrape(t, metricsAddr), without(all, "^keyval_prefix_")},
		{"the collector", gather(), without(all, "^(go|process|keyval_prefix)_")},
	} {
		if !slices.Equal(tt.got, tt.want) {
			t.Errorf("%s: got\n%q, want\n%q", tt.where, tt.got, tt.want)
		}
	}
}

func TestCollectorNamesPrefixesWithTheFlag(t *testing.T) {
	t.Parallel()
	m := New()
	use(t, start(t, config(t, m, "-metrics-prefixes")).Addr())
	await(t, "keyval_prefix_bytes", register(t, m))
}

func TestCollectorServesOneNodeAtATime(t *testing.T) {
	t.Parallel()
	m := New()
	gather, c := register(t, m), config(t, m)
	for range 2 {
		if got := gather(); got != nil {
			t.Errorf("without a node: got %q, want nothing", got)
		}
		n := start(t, c)
		if _, err := embedded.Start(t.Context(), config(t, m)); !errors.Is(err, embedded.ErrConfig) {
			t.Errorf("a second node: got %v, want ErrConfig", err)
		}
		await(t, "keyval_node_info", gather)
		must(t, n.Close())
	}
}

func TestMistakesAreRefused(t *testing.T) {
	t.Parallel()
	for _, m := range []*Collector{nil, {}} {
		if _, err := embedded.Start(t.Context(), config(t, m)); !errors.Is(err, embedded.ErrConfig) || !strings.Contains(err.Error(), "keyvalmetrics.New") {
			t.Errorf("got %v, want ErrConfig that names New", err)
		}
	}
	m := New()
	c := config(t, m, "-metrics-addr", start(t, config(t, nil)).Addr())
	c.Join = []string{reserve(t)} // the port is served only once the node has joined
	if _, err := embedded.Start(t.Context(), c); !errors.Is(err, syscall.EADDRINUSE) {
		t.Errorf("with a busy -metrics-addr: got %v, want EADDRINUSE", err)
	}
	start(t, config(t, m)) // the failed start has released it
}
