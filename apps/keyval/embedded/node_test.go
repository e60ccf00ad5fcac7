package embedded

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/apps/keyval/app"
	"github.com/forkbikash/keyval/apps/keyval/internal/base/address"
	"github.com/forkbikash/keyval/apps/keyval/internal/observe/doctor"
	"github.com/forkbikash/keyval/apps/keyval/internal/security/authority"
	"github.com/forkbikash/keyval/client"
	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/client/recipes"
	"github.com/forkbikash/keyval/logstore"
	"github.com/forkbikash/keyval/storage/boltstore"
	"github.com/forkbikash/keyval/storage/memstore"
	"github.com/forkbikash/keyval/transport/grpctransport"
)

const anyPort = "127.0.0.1:0"

func local(t *testing.T, c Config) Config {
	t.Helper()
	if c.HTTPAddr == "" {
		c.HTTPAddr = anyPort
	}
	if c.RaftAddr == "" {
		c.RaftAddr = anyPort
	}
	c.Logger = slog.New(slog.NewTextHandler(t.Output(), &slog.HandlerOptions{Level: slog.LevelWarn}))
	return c
}

func start(t *testing.T, c Config) *Node {
	t.Helper()
	n, err := Start(t.Context(), local(t, c))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = n.Close() })
	return n
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func put(t *testing.T, n *Node, value string) {
	t.Helper()
	_, err := n.Client().Put(t.Context(), "k", []byte(value))
	must(t, err)
}

func want(t *testing.T, n *Node, value string) {
	t.Helper()
	if got, err := n.Client().Get(t.Context(), "k"); err != nil || string(got.Value) != value {
		t.Fatalf("got %q and the error %v, want %q", got.Value, err, value)
	}
}

func reserve(t *testing.T) string {
	t.Helper()
	port, r, err := address.Reserve(t.Context(), "127.0.0.1")
	must(t, err)
	t.Cleanup(func() { _ = r.Close() })
	return "127.0.0.1:" + port
}

// keyval runs a command of the program.
func keyval(t *testing.T, args ...string) {
	t.Helper()
	var out, errs strings.Builder
	if code := app.Run(t.Context(), app.Builtin(), append([]string{"keyval"}, args...), &out, &errs); code != 0 {
		t.Fatalf("keyval %q exited with %d: %s%s", args, code, &out, &errs)
	}
}

// cluster starts three nodes, one after the other.
func cluster(t *testing.T, c Config) (nodes []*Node, configs []Config) {
	t.Helper()
	c.Join, c.Expect = []string{reserve(t), reserve(t), reserve(t)}, 3
	for _, c.HTTPAddr = range c.Join {
		c.Dir, c.RaftAddr = t.TempDir(), reserve(t)
		nodes, configs = append(nodes, start(t, c)), append(configs, c)
	}
	return nodes, configs
}

func TestMistakesAreRefused(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "data")
	for text, c := range map[string]Config{
		"no Dir":              {},
		"neither a Dir":       {InMemory: true, Dir: dir},
		"nor a log store":     {InMemory: true, LogStore: boltstore.Open},
		"would keep nothing":  {Dir: dir, LogStore: memstore.Open},
		"LogStore is nil":     {Dir: dir, LogStoreName: "bolt"},
		"Transport is nil":    {Dir: dir, TransportName: "grpc"},
		"an empty address":    {Dir: dir, Join: []string{""}},
		"ID \"a/b\"":          {Dir: dir, ID: "a/b"},
		"HTTPAddr \"11000\"":  {Dir: dir, HTTPAddr: "11000"},
		"Expect \"-1\"":       {Dir: dir, Expect: -1},
		"the other nodes":     {Dir: dir, Expect: 3},
		"every interface":     {Dir: dir, HTTPAddr: "0.0.0.0:1"},
		"not a join token":    {Dir: dir, JoinToken: "secret"},
		"-log-store=wal: wal": {Dir: dir, LogStoreName: "wal:nonsense"},
	} {
		_, err := Start(t.Context(), local(t, c))
		if !errors.Is(err, ErrConfig) || !strings.Contains(err.Error(), text) || strings.Contains(err.Error(), "secret") {
			t.Errorf("got %v, want ErrConfig with %q", err, text)
		}
	}
	if _, err := os.Stat(dir); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("got %v, want no data directory", err)
	}
}

func TestStartFindsErrorsWithoutTheOtherNodes(t *testing.T) {
	t.Parallel()
	others := []string{reserve(t), reserve(t)}
	refuses := func(c Config, text string) {
		t.Helper()
		n, err := Start(t.Context(), local(t, c))
		if err == nil {
			_ = n.Close()
		}
		if err == nil || !strings.Contains(err.Error(), text) {
			t.Errorf("got %v, want an error with %q", err, text)
		}
	}
	refuses(Config{Dir: t.TempDir(), Secure: true, Join: others, Expect: 3}, "need a shared secret")
	refuses(Config{InMemory: true, Secure: true, Join: others}, "needs a token")

	first := start(t, Config{InMemory: true})
	member := Config{Dir: t.TempDir(), Join: []string{first.Addr()}}
	second := start(t, member)
	must(t, second.Ready(t.Context()))
	must(t, second.Close())
	member.Secure = true
	refuses(member, "cannot be secured one by one")
}

func TestStartDoesNotWaitForTheOtherNodes(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	made, err := start(t, Config{Dir: dir, Secure: true}).Client().AddToken(t.Context(), api.NewToken{Kind: api.TokenJoin})
	must(t, err)
	root, err := os.ReadFile(filepath.Join(dir, "security", "root.token"))
	must(t, err)
	fingerprint, _, _ := strings.Cut(string(root), ".")
	others := []string{reserve(t), reserve(t)}
	for _, c := range []Config{{}, {Expect: 3}, {JoinToken: fingerprint + "." + made.Secret}} {
		c.Dir, c.Join = t.TempDir(), others
		must(t, start(t, c).Close())
	}
}

func TestFailedStartLeavesNothingBehind(t *testing.T) {
	t.Parallel()
	busy := t.TempDir()
	other := start(t, Config{Dir: busy})
	dir, free := filepath.Join(t.TempDir(), "data"), reserve(t)
	canceled, cancel := context.WithCancel(t.Context())
	cancel()
	for _, tt := range []struct {
		ctx  context.Context
		c    Config
		want error
	}{
		{t.Context(), Config{Dir: dir, HTTPAddr: other.Addr()}, syscall.EADDRINUSE},
		{t.Context(), Config{Dir: dir, HTTPAddr: free, RaftAddr: other.Addr()}, syscall.EADDRINUSE},
		{t.Context(), Config{Dir: busy, HTTPAddr: free}, ErrDirInUse},
		{canceled, Config{Dir: dir, HTTPAddr: free, RaftAddr: reserve(t)}, context.Canceled},
	} {
		if _, err := Start(tt.ctx, local(t, tt.c)); !errors.Is(err, tt.want) {
			t.Errorf("got %v, want %v", err, tt.want)
		}
		if _, err := os.Stat(dir); !errors.Is(err, os.ErrNotExist) {
			t.Errorf("after %v: got %v, want no data directory", tt.want, err)
		}
		l, err := new(net.ListenConfig).Listen(t.Context(), "tcp", free)
		must(t, err)
		must(t, l.Close())
	}
}

func TestProgramWorksOnTheNodeAndItsDirectory(t *testing.T) {
	t.Parallel()
	for _, c := range []Config{{}, {LogStore: boltstore.Open, Transport: grpctransport.Open}} {
		c.Dir, c.ID = t.TempDir(), "a"
		n := start(t, c)
		put(t, n, "1")
		keyval(t, "status", "-endpoints", n.Addr())
		keyval(t, "doctor", "-endpoints", n.Addr())
		keyval(t, "backup", "-endpoints", n.Addr(), filepath.Join(t.TempDir(), "backup"))
		must(t, n.Close())
		if err := n.Err(); !errors.Is(err, ErrClosed) {
			t.Errorf("got %v, want ErrClosed", err)
		}
		keyval(t, "recover", c.Dir)

		addr, raftAddr, exited := reserve(t), reserve(t), make(chan int)
		ctx, stop := context.WithCancel(t.Context())
		go func() {
			exited <- app.Run(ctx, app.Builtin(), []string{"keyval", "-haddr", addr, "-raddr", raftAddr, "-log-level=error", c.Dir}, t.Output(), t.Output())
		}()
		remote, err := client.New([]string{addr}, client.Options{})
		must(t, err)
		for _, err = remote.Status(ctx, addr); err != nil; _, err = remote.Status(ctx, addr) {
			time.Sleep(5 * time.Millisecond)
		}
		_, err = recipes.Update(ctx, remote, "k", func(old []byte, _ bool) ([]byte, error) { return append(old, '2'), nil })
		stop()
		if code := <-exited; code != 0 || err != nil {
			t.Fatalf("the program exited with %d, after the error %v", code, err)
		}
		want(t, start(t, c), "12")
	}
}

func countVoters(t *testing.T, n *Node) (voters int) {
	t.Helper()
	c, err := n.Client().Members(t.Context())
	must(t, err)
	for _, m := range c.Members {
		if m.Role != "nonvoter" {
			voters++
		}
	}
	return voters
}

func TestCluster(t *testing.T) {
	t.Parallel()
	token, err := authority.NewToken()
	must(t, err)
	for name, c := range map[string]Config{"open": {}, "secured": {JoinToken: token.String()}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			nodes, configs := cluster(t, c)
			for i, n := range nodes { // without waiting for Ready
				put(t, n, n.Addr())
				if got := countVoters(t, n); got != 3 {
					t.Errorf("a write was accepted with %d voters, want 3", got)
				}
				want(t, nodes[(i+1)%3], n.Addr())
				lock, err := recipes.Acquire(t.Context(), n.Client(), "lock", recipes.Options{})
				must(t, err)
				must(t, lock.Release())
			}
			for i, n := range nodes {
				must(t, n.Ready(t.Context()))
				must(t, n.Close())
				put(t, nodes[(i+1)%3], "new")
				nodes[i] = start(t, configs[i])
				put(t, nodes[i], "newer")
				must(t, nodes[i].Ready(t.Context()))
			}
		})
	}
}

func TestClientActsAsItsUserAndNoOtherDoes(t *testing.T) {
	t.Parallel()
	c := Config{Dir: t.TempDir(), Secure: true}
	n := start(t, c)
	must(t, n.Client().AddUser(t.Context(), api.NewUser{Name: "shop"}))
	put(t, n, "1")

	b, err := os.ReadFile(filepath.Join(c.Dir, "security", "ca.crt"))
	must(t, err)
	anonymous, err := client.Login{Endpoints: []string{"https://" + n.Addr()}, CA: string(b)}.New(client.Options{})
	must(t, err)
	if _, err := anonymous.Get(t.Context(), "k"); !errors.Is(err, client.ErrUnauthorized) {
		t.Errorf("over the network: got %v, want ErrUnauthorized", err)
	}
	anonymous.Close()
	must(t, n.Close())

	c.User = "missing"
	n = start(t, c)
	if _, err := n.Client().Get(t.Context(), "k"); !errors.Is(err, client.ErrUnauthorized) || !strings.Contains(err.Error(), "Config.User") {
		t.Errorf("as a missing user: got %v, want ErrUnauthorized that names Config.User", err)
	}
	must(t, n.Close())

	c.User = "shop"
	if _, err := start(t, c).Client().Get(t.Context(), "k"); !errors.Is(err, client.ErrForbidden) {
		t.Errorf("as shop: got %v, want ErrForbidden", err)
	}
}

func TestWipedFounderRejoinsOnlyWithItsID(t *testing.T) {
	t.Parallel()
	c := Config{Dir: t.TempDir(), ID: "first", RaftAddr: reserve(t)}
	first := start(t, c)
	for range 2 {
		must(t, start(t, Config{Dir: t.TempDir(), Join: []string{first.Addr()}}).Ready(t.Context()))
	}
	put(t, first, "1")
	must(t, first.Close())
	unnamed, err := Start(t.Context(), local(t, Config{InMemory: true, RaftAddr: c.RaftAddr}))
	if err == nil {
		<-unnamed.Done()
		err = unnamed.Err()
	}
	if !errors.Is(err, ErrConfig) || !strings.Contains(err.Error(), "-id first") {
		t.Errorf("without the id: got %v, want ErrConfig with the id", err)
	}
	c.Dir = t.TempDir()
	want(t, start(t, c), "1")
}

func TestClientOutlastsAnExpectedNode(t *testing.T) {
	t.Parallel()
	first := start(t, Config{InMemory: true})
	second := start(t, Config{InMemory: true, Join: []string{first.Addr(), reserve(t)}, Expect: 3})
	put(t, second, "1")
}

type slowStore struct{ logstore.Store }

func (s slowStore) StoreLogs(logs []*raft.Log) error {
	time.Sleep(30 * time.Millisecond)
	return s.Store.StoreLogs(logs)
}

func TestDoctorSeesTheLatencyOfTheLog(t *testing.T) {
	t.Parallel()
	n := start(t, Config{Dir: t.TempDir(), LogStore: func(dir string, o logstore.Options) (logstore.Store, error) {
		s, err := boltstore.Open(dir, o)
		return slowStore{s}, err
	}})
	put(t, n, "1")
	x, err := (&doctor.Client{Transport: new(http.Transport)}).Examine(t.Context(), []string{"http://" + n.Addr()})
	must(t, err)
	if got := x.Members[0].Appends(); got == nil || got.P50 < 25 {
		t.Errorf("got the latency %+v, want at least 25 ms", got)
	}
}

func TestReadySaysWhatTheNodeWaitsFor(t *testing.T) {
	t.Parallel()
	absent := reserve(t)
	n := start(t, Config{Dir: t.TempDir(), Join: []string{absent}})
	for {
		ctx, cancel := context.WithTimeout(t.Context(), 20*time.Millisecond)
		err := n.Ready(ctx)
		if cancel(); !errors.Is(err, context.DeadlineExceeded) {
			t.Fatalf("got %v, want a timeout", err)
		}
		if strings.Contains(err.Error(), absent) {
			break
		}
	}
	must(t, n.Close())
	if err := n.Ready(t.Context()); !errors.Is(err, ErrClosed) {
		t.Errorf("got %v, want ErrClosed", err)
	}
}

func TestRemovedNodeStops(t *testing.T) {
	t.Parallel()
	first := start(t, Config{InMemory: true})
	second := start(t, Config{InMemory: true, ID: "second", Join: []string{first.Addr()}})
	must(t, second.Ready(t.Context()))
	keyval(t, "members", "remove", "second", "-endpoints", first.Addr())
	if <-second.Done(); !errors.Is(second.Err(), ErrRemoved) || second.Close() != nil {
		t.Errorf("got %v, and %v from Close; want ErrRemoved, and nil", second.Err(), second.Close())
	}
}

type failingStore struct {
	logstore.Store
	failing *atomic.Bool
}

func (s failingStore) StoreLogs(logs []*raft.Log) error {
	if s.failing.Load() {
		return syscall.EIO
	}
	return s.Store.StoreLogs(logs)
}

func TestFailedDiskStopsOnlyTheNode(t *testing.T) {
	t.Parallel()
	failing := new(atomic.Bool)
	c := Config{Dir: t.TempDir(), LogStore: func(dir string, o logstore.Options) (logstore.Store, error) {
		s, err := boltstore.Open(dir, o)
		return failingStore{s, failing}, err
	}}
	n := start(t, c)
	put(t, n, "1")
	failing.Store(true)
	if _, err := n.Client().Put(t.Context(), "k", []byte("2")); err == nil {
		t.Error("the write succeeded")
	}
	if <-n.Done(); !errors.Is(n.Err(), syscall.EIO) || !errors.Is(n.Close(), syscall.EIO) {
		t.Errorf("got %v, and %v from Close; want EIO", n.Err(), n.Close())
	}
	if _, err := n.Client().Get(t.Context(), "k"); err == nil || !strings.Contains(err.Error(), "has stopped") {
		t.Errorf("got %v, want an error that says that the node has stopped", err)
	}
	for _, err := range n.Client().Watch(t.Context(), client.Key("k")) {
		if err == nil {
			t.Error("a watch goes on")
		}
	}
	failing.Store(false)
	want(t, start(t, c), "1")
}
