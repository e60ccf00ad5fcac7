package embedded

import (
	"context"
	"fmt"
	"io"
	"log"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path"
	"regexp"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"sync"
	"testing"

	"github.com/forkbikash/keyval/apps/keyval/app"
)

func TestImports(t *testing.T) {
	// Not parallel: while it starts, a child process keeps the listeners of other tests open.
	out, err := exec.CommandContext(t.Context(), "go", "list", "-deps", ".", "../keyvaltest").Output()
	must(t, err)
	large := regexp.MustCompile(`(?m)^(expvar|net/http/pprof|.*(/plugs|urfave|grpc|prometheus|opentelemetry|minio|pebble|/boltstore|go\.etcd\.io/etcd).*)$`)
	if found := large.FindAllString(string(out), -1); found != nil {
		t.Errorf("an embedded node links %q", found)
	}
}

// settings describes the state of the process that a node must not change.
func settings() string {
	percent := []metrics.Sample{{Name: "/gc/gogc:percent"}}
	metrics.Read(percent)
	runtime.LockOSThread() // without a capability, a thread can read only its own slack
	defer runtime.UnlockOSThread()
	thread, _ := os.Readlink("/proc/thread-self")
	slack, _ := os.ReadFile("/proc/" + path.Base(thread) + "/timerslack_ns")
	return fmt.Sprintf("log %p %d, slog %p, memory limit %d, GC %d%%, timer slack %s", log.Writer(), log.Flags(), slog.Default(), debug.SetMemoryLimit(-1), percent[0].Value.Uint64(), slack)
}

type onWrite func()

func (f onWrite) Write(p []byte) (int, error) {
	f()
	return len(p), nil
}

func TestProcessIsLeftAlone(t *testing.T) {
	if _, isFile := log.Writer().(*os.File); !isFile || log.Flags() != log.LstdFlags {
		t.Errorf("the standard logger writes to a %T, with the flags %d", log.Writer(), log.Flags())
	}
	if _, pattern := http.DefaultServeMux.Handler(httptest.NewRequestWithContext(t.Context(), http.MethodGet, "/debug/pprof/", nil)); pattern != "" {
		t.Errorf("the default mux serves %s", pattern)
	}
	t.Setenv("GOGC", "")
	t.Setenv("GOMEMLIMIT", "")
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(1 << 50))
	defer debug.SetGCPercent(debug.SetGCPercent(123))
	before, during := settings(), ""

	ctx, stop := context.WithCancel(t.Context())
	serving := onWrite(sync.OnceFunc(func() {
		during = settings()
		stop()
	}))
	if code := app.Run(ctx, app.Builtin(), []string{"keyval", "-inmem", "-haddr", reserve(t), "-raddr", reserve(t)}, serving, io.Discard); code != 0 || during != before {
		t.Errorf("app.Run exited with %d, and changed %q to %q", code, before, during)
	}

	t.Setenv("KEYVAL_BOOTSTRAP_EXPECT", "nonsense")
	if put(t, start(t, Config{InMemory: true}), "1"); settings() != before {
		t.Errorf("Start changed %q to %q", before, settings())
	}
}
