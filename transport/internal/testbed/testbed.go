// Package testbed holds test helpers shared by the transports: peers, untrusted peers,
// certificates and a captured log.
package testbed

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/rafttransport"
)

// Ports come from below the ephemeral range. A process reserves a range of them by
// listening at its first port. The ranges end where those of apps/keyval/lab/fleet begin,
// whose tests run at the same time.
const (
	firstPort  = 12<<10 + 512 // above the default ports of keyval
	rangeSize  = 512
	portRanges = 7
)

var portsGiven atomic.Int32

// reservation is kept open until the process ends.
var reservation = sync.OnceValues(func() (l net.Listener, err error) {
	for _, i := range rand.Perm(portRanges) {
		if l, err = listenAt(firstPort + i*rangeSize); err == nil {
			break
		}
	}
	return l, err
})

func listenAt(port int) (net.Listener, error) {
	return net.Listen("tcp", fmt.Sprintf("127.0.0.1:%d", port))
}

// FreeAddr returns an unused loopback address. No other process gets it, and this process
// reuses it only after all others in its range.
func FreeAddr(t *testing.T) string {
	t.Helper()
	reserved, err := reservation()
	if err != nil {
		t.Fatalf("reserve ports: %v", err)
	}
	first := reserved.Addr().(*net.TCPAddr).Port
	for range rangeSize {
		var l net.Listener
		if l, err = listenAt(first + int(portsGiven.Add(1))%rangeSize); err == nil {
			l.Close()
			return l.Addr().String()
		}
	}
	t.Fatalf("no free port: %v", err)
	return ""
}

// CheckRule runs a rule's check in parallel with others and returns its error. A rule
// that waits for a transport timeout gets a short one, and starts immediately so that it
// waits while others run.
func CheckRule(t *testing.T, name string, open rafttransport.Opener, check func(bind func() string, open rafttransport.Opener) error) error {
	t.Helper()
	switch large := strings.HasSuffix(name, "-entry") || strings.HasPrefix(name, "random"); {
	case large && !long:
		t.Skip("the rule sends many megabytes: run with -tags long")
	case !large && long && testing.Short():
		t.Skip("the quick tests have this rule")
	}
	checked := make(chan error, 1)
	run := func() { checked <- check(func() string { return FreeAddr(t) }, open) }
	timesOut := strings.HasSuffix(name, "deadline") || strings.HasSuffix(name, "silent")
	if timesOut {
		usual := open
		open = func(c rafttransport.Config) (rafttransport.Transport, error) {
			c.Arg = "timeout=3s"
			return usual(c)
		}
	}
	waits := timesOut || name == "thin-link"
	if waits {
		go run()
	}
	t.Parallel()
	if !waits {
		run()
	}
	return <-checked
}

// Open opens a transport that is closed when the test ends. An empty Bind is filled in.
func Open(t *testing.T, open rafttransport.Opener, c rafttransport.Config) rafttransport.Transport {
	t.Helper()
	if c.Bind == "" {
		c.Bind = FreeAddr(t)
	}
	opened, err := open(c)
	if err != nil {
		t.Fatalf("open %+v: %v", c, err)
	}
	t.Cleanup(func() {
		if err := opened.Close(); err != nil {
			t.Errorf("Close: %v", err)
		}
	})
	return opened
}

// Serve answers the requests that reach n with handle until the test ends.
func Serve(t *testing.T, n rafttransport.Transport, handle func(raft.RPC)) {
	t.Helper()
	done := make(chan struct{})
	var loop sync.WaitGroup
	loop.Go(func() {
		for {
			select {
			case rpc := <-n.Consumer():
				handle(rpc)
			case <-done:
				return
			}
		}
	})
	t.Cleanup(func() { close(done); loop.Wait() })
}

// Vote requests a vote from any node at target. With GrantVotes as the handler, it is the
// simplest proof that two transports can communicate.
func Vote(from rafttransport.Transport, target raft.ServerAddress) error {
	return VoteOf("", from, target)
}

// VoteOf asks the node id at target.
func VoteOf(id raft.ServerID, from rafttransport.Transport, target raft.ServerAddress) error {
	var resp raft.RequestVoteResponse
	return from.RequestVote(id, target, &raft.RequestVoteRequest{Term: 1}, &resp)
}

// GrantVotes handles requests for votes, and no others.
func GrantVotes(rpc raft.RPC) { rpc.Respond(&raft.RequestVoteResponse{Granted: true}, nil) }

// Until waits for a condition that must eventually hold. The timeout only ends a broken
// test.
func Until(t *testing.T, what string, happened func() bool) {
	t.Helper()
	limit := time.After(30 * time.Second)
	tick := time.NewTicker(2 * time.Millisecond)
	defer tick.Stop()
	for !happened() {
		select {
		case <-tick.C:
		case <-limit:
			t.Fatalf("timed out waiting: %s", what)
		}
	}
}

// Dial connects to n as an untrusted peer does, until the test ends.
func Dial(t *testing.T, n rafttransport.Transport) *net.TCPConn {
	t.Helper()
	c, err := net.Dial("tcp", string(n.LocalAddr()))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	return c.(*net.TCPConn)
}

// LogBuffer captures a transport's log.
type LogBuffer struct {
	mu    sync.Mutex
	lines []string
}

// Write implements io.Writer.
func (b *LogBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.lines = append(b.lines, strings.TrimSpace(string(p)))
	return len(p), nil
}

// Logger returns a logger that writes to b.
func (b *LogBuffer) Logger() *slog.Logger { return b.LoggerFrom(slog.LevelDebug) }

// LoggerFrom is like Logger, but drops messages below level.
func (b *LogBuffer) LoggerFrom(level slog.Level) *slog.Logger {
	return slog.New(slog.NewTextHandler(b, &slog.HandlerOptions{Level: level}))
}

// Matching returns the lines that contain all parts.
func (b *LogBuffer) Matching(parts ...string) []string {
	b.mu.Lock()
	defer b.mu.Unlock()
	var found []string
	for _, line := range b.lines {
		all := true
		for _, part := range parts {
			all = all && strings.Contains(line, part)
		}
		if all {
			found = append(found, line)
		}
	}
	return found
}

// Wait waits for a line that contains all parts.
func (b *LogBuffer) Wait(t *testing.T, parts ...string) {
	t.Helper()
	Until(t, "a log line with "+strings.Join(parts, ", "), func() bool { return len(b.Matching(parts...)) > 0 })
}

// Register is a state machine that records applied entries.
type Register struct {
	mu       sync.Mutex
	entries  []string
	wentBack int
}

// Apply implements raft.FSM.
func (reg *Register) Apply(l *raft.Log) any {
	reg.mu.Lock()
	defer reg.mu.Unlock()
	reg.entries = append(reg.entries, string(l.Data))
	return nil
}

// Snapshot implements raft.FSM.
func (reg *Register) Snapshot() (raft.FSMSnapshot, error) { return snapshot(reg.All()), nil }

// Restore implements raft.FSM. A snapshot is what [Register.All] returns, as JSON.
func (reg *Register) Restore(r io.ReadCloser) error {
	reg.mu.Lock()
	defer reg.mu.Unlock()
	had := len(reg.entries)
	reg.entries = nil
	err := json.NewDecoder(r).Decode(&reg.entries)
	if len(reg.entries) < had {
		reg.wentBack++
	}
	return err
}

// All returns the data of all entries.
func (reg *Register) All() []string {
	reg.mu.Lock()
	defer reg.mu.Unlock()
	return slices.Clone(reg.entries)
}

// Rollbacks returns the number of restores that lost entries.
func (reg *Register) Rollbacks() int {
	reg.mu.Lock()
	defer reg.mu.Unlock()
	return reg.wentBack
}

type snapshot []string

func (snapshot) Release() {}

func (s snapshot) Persist(to raft.SnapshotSink) error {
	if err := json.NewEncoder(to).Encode(s); err != nil {
		return errors.Join(err, to.Cancel())
	}
	return to.Close()
}
