package transporttest

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/rafttransport"
	"github.com/forkbikash/keyval/rafttransport/memtransport"
)

func wrongTransports(t *testing.T) map[string]wrong {
	t.Helper()
	all := make(map[string]wrong)
	for _, some := range []map[string]wrong{wrongCalls, wrongStreams, wrongMemory, wrongCloses, wrongWatchers} {
		for rule := range some {
			if all[rule] != nil {
				t.Errorf("%s has two wrong transports", rule)
			}
		}
		maps.Copy(all, some)
	}
	return all
}

// names generates addresses.
func names() func() string {
	var n atomic.Int64
	return func() string { return "node" + strconv.FormatInt(n.Add(1), 10) }
}

// fixedRules leave out the generated rules, which have long tests.
func fixedRules() []Rule { return slices.DeleteFunc(Rules(), func(r Rule) bool { return r.generated }) }

// firstBroken returns the first of rules that the transport breaks.
func firstBroken(rules []Rule, open rafttransport.Opener) (string, error) {
	bind := names()
	for _, r := range rules {
		if err := r.Check(bind, open); err != nil {
			return r.Name, err
		}
	}
	return "none", nil
}

// For every rule, some transport passes all earlier rules and fails that one. In a
// bubble, waiting takes no time.
func TestEachRuleCatchesItsWrongTransport(t *testing.T) {
	all := wrongTransports(t)
	for _, r := range fixedRules() {
		if wrongListeners[r.Name] != nil || wrongTLS[r.Name] != nil || brokenOnLinks[r.Name] != "" {
			continue
		}
		spoiled := all[r.Name]
		delete(all, r.Name)
		t.Run(r.Name, func(t *testing.T) {
			t.Parallel()
			if spoiled == nil {
				t.Fatal("there is no wrong transport for this rule")
			}
			synctest.Test(t, func(t *testing.T) {
				if got, err := firstBroken(fixedRules(), spoiled(new(memtransport.Network))); got != r.Name {
					t.Errorf("the wrong transport breaks %s first (%v)", got, err)
				}
				time.Sleep(2 * forever)
			})
		})
	}
	for name := range all {
		t.Errorf("unknown rule %s", name)
	}
}

// The rules about untrusted peers need real connections, and so real time.
func TestEachRuleAboutUntrustedPeersCatchesItsWrongTransport(t *testing.T) {
	for _, r := range untrustedPeerRules() {
		t.Run(r.Name, func(t *testing.T) {
			t.Parallel()
			if err := r.Check(new(ports).next, listening(hangUp)(new(memtransport.Network))); err != nil {
				t.Errorf("an honest transport: %v", err)
			}
			const enough = time.Second
			if err := r.within(enough, new(ports).next, wrongListeners[r.Name](new(memtransport.Network))); err == nil {
				t.Error("the wrong transport passes")
			}
		})
	}
}

// brokenOnLinks holds the error that each rule about links reports for raft.NetworkTransport.
var brokenOnLinks = map[string]string{
	"thin-link":          "i/o timeout",
	"snapshot-deadline":  "still waits",
	"pipeline-far":       "was blocked after",
	"damaged-in-transit": "was delivered",
}

// raft.NetworkTransport has one deadline for a whole request, a fixed window, and no checksums.
func TestEachRuleAboutLinksCatchesRaftsTransport(t *testing.T) {
	open := func(c rafttransport.Config) (rafttransport.Transport, error) {
		return raft.NewTCPTransport(c.Bind, nil, 3, 2*time.Second, io.Discard)
	}
	for _, r := range linkRules() {
		t.Run(r.Name, func(t *testing.T) {
			t.Parallel()
			want := brokenOnLinks[r.Name]
			var err error
			for _, patience := range []time.Duration{3 * time.Second, 20 * time.Second} { // the second is for a busy machine
				if err = r.within(patience, new(ports).next, open); err != nil && strings.Contains(err.Error(), want) {
					return
				}
			}
			t.Errorf("got %v, want an error with %q", err, want)
		})
	}
}

func TestBufferedSnapshotIsNoHang(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, err := firstBroken(snapshotRules(), wrongStreams["snapshot-streamed"](new(memtransport.Network)))
		if err == nil || !contains(err, "the receiver has got none of it") {
			t.Errorf("got %v, want an error that names the cause", err)
		}
	})
}

// Raft installs a snapshot that a transport has received in full.
func TestStreamingIsAdvice(t *testing.T) {
	for _, r := range snapshotRules() {
		synctest.Test(t, func(t *testing.T) {
			if !r.RequiredByRaft() {
				return
			}
			if got, err := firstBroken([]Rule{r}, wrongStreams["snapshot-streamed"](new(memtransport.Network))); err != nil {
				t.Errorf("a transport that buffers snapshots breaks %s, which is said to be Raft's: %v", got, err)
			}
		})
	}
}

func TestCorrectTransportPasses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		if got, err := firstBroken(fixedRules(), new(memtransport.Network).Open); got != "none" {
			t.Errorf("an honest transport breaks %s: %v", got, err)
		}
	})
}

func TestPanicIsAnError(t *testing.T) {
	for _, r := range Rules() {
		err := r.Check(names(), func(rafttransport.Config) (rafttransport.Transport, error) { panic("a bug") })
		if err == nil || !strings.Contains(err.Error(), "a bug") {
			t.Errorf("%s: got %v, want the panic", r.Name, err)
		}
	}
}

// The rules must cover every request in raft's interfaces, including new ones.
func TestExchangesCoverAllRequests(t *testing.T) {
	known := make(map[[2]reflect.Type]bool)
	for _, e := range exchanges() {
		known[[2]reflect.Type{reflect.TypeOf(e.req), reflect.TypeOf(e.resp)}] = true
	}
	for _, face := range []reflect.Type{reflect.TypeFor[raft.Transport](), reflect.TypeFor[raft.WithPreVote]()} {
		for m := range face.Methods() {
			in := m.Type
			if in.NumIn() >= 4 && in.In(0) == reflect.TypeFor[raft.ServerID]() && !known[[2]reflect.Type{in.In(2), in.In(3)}] {
				t.Errorf("%s is not in exchanges", m.Name)
			}
		}
	}
	if len(known) < 5 {
		t.Errorf("there are %d exchanges, raft has 5 or more", len(known))
	}
}

// Each rule's source names a function that exists.
func TestRuleSourcesExist(t *testing.T) {
	out, err := exec.Command("go", "list", "-m", "-f", "{{.Dir}}", "github.com/hashicorp/raft").Output()
	if err != nil {
		t.Fatal(err)
	}
	names := make(map[string]bool)
	for _, r := range Rules() {
		if names[r.Name] || r.Description == "" || r.Reason == "" {
			t.Errorf("%s: the name is not unique, or it says nothing", r.Name)
		}
		names[r.Name] = true
		file, what, _ := strings.Cut(r.Source, ":")
		path := filepath.Join(strings.TrimSpace(string(out)), file)
		if rest, ok := strings.CutPrefix(file, "rafttransport/"); ok {
			path = filepath.Join("..", rest)
		}
		if !declares(t, path, what) {
			t.Errorf("%s: there is no %s in %s", r.Name, what, file)
		}
	}
}

func declares(t *testing.T, path, name string) bool {
	t.Helper()
	file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.SkipObjectResolution)
	if err != nil {
		t.Fatal(err)
	}
	found := false
	ast.Inspect(file, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.FuncDecl:
			found = found || n.Name.Name == name
		case *ast.TypeSpec:
			found = found || n.Name.Name == name
		}
		return true
	})
	return found
}

// The kit cannot see the listener of a transport that takes HOST:PORT, but does not use TCP.
func TestAddressWithoutTCPIsUnchecked(t *testing.T) {
	for _, r := range untrustedPeerRules() {
		if err := r.within(patience, new(ports).next, new(memtransport.Network).Open); !isUnchecked(err) {
			t.Errorf("%s: got %v, want it not checked", r.Name, err)
		}
	}
}

func TestTimeoutIsNoSizeLimit(t *testing.T) {
	slow := sends(func(*twisted, call) error { return os.ErrDeadlineExceeded })
	if err := (Rule{check: largestEntry}).within(patience, names(), slow(new(memtransport.Network))); !isUnchecked(err) {
		t.Errorf("got %v, want it not checked", err)
	}
}
