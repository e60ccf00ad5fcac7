package memtransport_test

import (
	"errors"
	"io"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/rafttransport"
	"github.com/forkbikash/keyval/rafttransport/memtransport"
)

// timeout is a transport's default timeout.
const timeout = 500 * time.Millisecond

// bubble runs f in virtual time, and closes the transports that it opened.
func bubble(t *testing.T, f func(t *testing.T, net *lab)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		f(t, &lab{Network: &memtransport.Network{Seed: 1}, t: t})
	})
}

type lab struct {
	*memtransport.Network
	t *testing.T
}

// node is a transport and the requests that reached it.
type node struct {
	rafttransport.Transport
	mu    sync.Mutex
	terms []uint64
	data  []string // of snapshots
}

// open opens a transport that answers each request with the term that it names.
func (l *lab) open(id string) *node {
	l.t.Helper()
	wire, err := l.Open(rafttransport.Config{ID: id, Bind: id})
	if err != nil {
		l.t.Fatal(err)
	}
	n, done := &node{Transport: wire}, make(chan struct{})
	go func() {
		for {
			select {
			case rpc := <-wire.Consumer():
				n.answer(rpc)
			case <-done:
				return
			}
		}
	}()
	l.t.Cleanup(func() {
		close(done)
		if err := wire.Close(); err != nil {
			l.t.Error(err)
		}
	})
	return n
}

func (n *node) answer(rpc raft.RPC) {
	n.mu.Lock()
	defer n.mu.Unlock()
	switch req := rpc.Command.(type) {
	case *raft.RequestVoteRequest:
		n.terms = append(n.terms, req.Term)
		rpc.Respond(&raft.RequestVoteResponse{Term: req.Term}, nil)
	case *raft.AppendEntriesRequest:
		n.terms = append(n.terms, req.Term)
		rpc.Respond(&raft.AppendEntriesResponse{Term: req.Term}, nil)
	case *raft.InstallSnapshotRequest:
		data, err := io.ReadAll(rpc.Reader)
		n.terms, n.data = append(n.terms, req.Term), append(n.data, string(data))
		rpc.Respond(&raft.InstallSnapshotResponse{Term: req.Term}, err)
	}
}

// got returns the terms of the requests that have arrived, in their order.
func (n *node) got() []uint64 {
	n.mu.Lock()
	defer n.mu.Unlock()
	return slices.Clone(n.terms)
}

// vote requests a vote in a term, and reports how long that took.
func (n *node) vote(to string, term uint64) (time.Duration, error) {
	began := time.Now()
	var resp raft.RequestVoteResponse
	err := n.RequestVote(raft.ServerID(to), raft.ServerAddress(to), &raft.RequestVoteRequest{Term: term}, &resp)
	if err == nil && resp.Term != term {
		err = errors.New("the answer is to another request")
	}
	return time.Since(began), err
}

func TestPerfectLink(t *testing.T) {
	bubble(t, func(t *testing.T, net *lab) {
		a, b := net.open("a"), net.open("b")
		if took, err := a.vote("b", 1); err != nil || took != 2*memtransport.MinLatency {
			t.Errorf("got %v after %v, want an answer after %v", err, took, 2*memtransport.MinLatency)
		}
		if got := b.got(); !slices.Equal(got, []uint64{1}) {
			t.Errorf("b got %v, want one request", got)
		}
	})
}

func TestSlowLink(t *testing.T) {
	bubble(t, func(t *testing.T, net *lab) {
		a, _ := net.open("a"), net.open("b")
		net.SetLink("a", "b", memtransport.Link{Latency: 30 * time.Millisecond})
		if took, err := a.vote("b", 1); err != nil || took != 30*time.Millisecond+memtransport.MinLatency {
			t.Errorf("latency: got %v after %v", err, took)
		}
		net.SetLink("a", "b", memtransport.Link{BytesPerSecond: 1 << 20})
		req := &raft.AppendEntriesRequest{Term: 1, Entries: []*raft.Log{{Data: make([]byte, 1<<18)}}}
		began := time.Now()
		err := a.AppendEntries("b", "b", req, new(raft.AppendEntriesResponse))
		if took := time.Since(began); err != nil || took < 250*time.Millisecond || took > 260*time.Millisecond {
			t.Errorf("a quarter of what passes in a second: got %v after %v", err, took)
		}
	})
}

// A snapshot that has queued on a thin link keeps its receiver busy only while the link is thin.
func TestThinLinkRecovers(t *testing.T) {
	bubble(t, func(t *testing.T, net *lab) {
		a, b, c := net.open("a"), net.open("b"), net.open("c")
		net.SetLink("a", "b", memtransport.Link{BytesPerSecond: 4 << 10})
		data := strings.Repeat("x", 900<<10)
		req := &raft.InstallSnapshotRequest{Term: 1, Size: int64(len(data))}
		if err := a.InstallSnapshot("b", "b", req, new(raft.InstallSnapshotResponse), strings.NewReader(data)); err == nil {
			t.Fatal("the snapshot passed the thin link in time")
		}
		net.SetLink("c", "b", memtransport.Link{})
		if _, err := c.vote("b", 2); err == nil {
			t.Error("b answered while the link was still thin")
		}

		net.SetLink(memtransport.Any, "b", memtransport.Link{})
		if _, err := c.vote("b", 3); err != nil {
			t.Fatalf("after the link recovered: %v", err)
		}
		if !slices.Equal(b.data, []string{data}) {
			t.Errorf("b got %d snapshots, want the whole one", len(b.data))
		}
		net.SetLink("a", "b", memtransport.Link{BytesPerSecond: 4 << 10})
		if _, err := a.vote("b", 4); err != nil {
			t.Errorf("a new limit has kept the old queue: %v", err)
		}
	})
}

func TestDrop(t *testing.T) {
	bubble(t, func(t *testing.T, net *lab) {
		a, b := net.open("a"), net.open("b")
		net.SetLink("a", "b", memtransport.Link{Drop: 1})
		if took, err := a.vote("b", 1); err == nil || took != timeout {
			t.Errorf("a lost request: got %v after %v, want an error after %v", err, took, timeout)
		}
		net.SetLink("a", "b", memtransport.Link{})
		net.SetLink("b", "a", memtransport.Link{Drop: 1})
		if took, err := a.vote("b", 2); err == nil || took != timeout {
			t.Errorf("a lost answer: got %v after %v, want an error after %v", err, took, timeout)
		}
		if got := b.got(); !slices.Equal(got, []uint64{2}) {
			t.Errorf("b got %v, want the request whose answer was lost", got)
		}
	})
}

func TestShares(t *testing.T) {
	bubble(t, func(t *testing.T, net *lab) {
		a, _ := net.open("a"), net.open("b")
		net.SetLink("a", "b", memtransport.Link{Drop: 0.3})
		lost := 0
		for i := range uint64(1000) {
			if _, err := a.vote("b", i); err != nil {
				lost++
			}
		}
		if lost < 250 || lost > 350 {
			t.Errorf("%d of 1000 requests were lost, want about 300", lost)
		}
	})
}

func TestPartitions(t *testing.T) {
	tests := []struct {
		name   string
		do     func(net *lab)
		ab, ba bool // whether requests get from a to b, and from b to a
		answer bool
	}{
		{"both ways", func(net *lab) { net.Partition("a", "b") }, false, false, false},
		{"one way", func(net *lab) { net.Cut("a", "b") }, false, true, false},
		{"isolated", func(net *lab) { net.Partition("b", memtransport.Any) }, false, false, false},
		{"others", func(net *lab) { net.Partition("a", "c") }, true, true, true},
		{"healed", func(net *lab) { net.Partition("b", memtransport.Any); net.Heal() }, true, true, true},
		{"joined again", func(net *lab) { net.Partition("b", memtransport.Any); net.Reconnect("b", "a") }, true, true, true},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			bubble(t, func(t *testing.T, net *lab) {
				a, b := net.open("a"), net.open("b")
				tt.do(net)
				for _, from := range []*node{a, b} {
					to := map[*node]string{a: "b", b: "a"}[from]
					if took, err := from.vote(to, 1); (err == nil) != tt.answer || err != nil && took != timeout {
						t.Errorf("a request to %s: got %v after %v", to, err, took)
					}
				}
				if ab, ba := len(b.got()) > 0, len(a.got()) > 0; ab != tt.ab || ba != tt.ba {
					t.Errorf("a to b: %v, want %v; b to a: %v, want %v", ab, tt.ab, ba, tt.ba)
				}
			})
		})
	}
}

func TestRefuse(t *testing.T) {
	bubble(t, func(t *testing.T, net *lab) {
		a, b := net.open("a"), net.open("b")
		net.Refuse("a", "b")
		if took, err := a.vote("b", 1); err == nil || took != memtransport.MinLatency {
			t.Errorf("refused: got %v after %v, want an error after %v", err, took, memtransport.MinLatency)
		}
		if _, err := b.vote("a", 2); err == nil {
			t.Error("the answer came by the link that refuses")
		}
		net.Heal()
		if _, err := a.vote("b", 3); err != nil {
			t.Errorf("healed: %v", err)
		}
		if got := b.got(); !slices.Equal(got, []uint64{3}) {
			t.Errorf("b got %v, want the request after the link was healed", got)
		}
	})
}

// A partition drops messages in transit.
func TestCutInTransit(t *testing.T) {
	bubble(t, func(t *testing.T, net *lab) {
		a, b := net.open("a"), net.open("b")
		net.SetLink("a", "b", memtransport.Link{Latency: 100 * time.Millisecond})
		time.AfterFunc(50*time.Millisecond, func() { net.Cut("a", "b") })
		if _, err := a.vote("b", 1); err == nil || len(b.got()) > 0 {
			t.Errorf("got %v, and b got %v", err, b.got())
		}
	})
}

func TestDuplicate(t *testing.T) {
	bubble(t, func(t *testing.T, net *lab) {
		a, b := net.open("a"), net.open("b")
		net.SetLink("a", "b", memtransport.Link{Duplicate: 1, Late: time.Hour})
		if _, err := a.vote("b", 1); err != nil {
			t.Error(err)
		}
		if got := b.got(); len(got) != 1 {
			t.Errorf("at first b got %v, want one request", got)
		}
		time.Sleep(time.Hour)
		if got := b.got(); !slices.Equal(got, []uint64{1, 1}) {
			t.Errorf("an hour later b got %v, want the request twice", got)
		}
	})
}

// Requests of every kind can arrive long after their sender has closed.
func TestLateDeliveryAfterTimeout(t *testing.T) {
	const data = "the state at 9"
	calls := map[string]func(a *node) error{
		"AppendEntries": func(a *node) error {
			return a.AppendEntries("b", "b", &raft.AppendEntriesRequest{Term: 1}, new(raft.AppendEntriesResponse))
		},
		"RequestVote": func(a *node) error { _, err := a.vote("b", 1); return err },
		"InstallSnapshot": func(a *node) error {
			req := &raft.InstallSnapshotRequest{Term: 1, Size: int64(len(data))}
			return a.InstallSnapshot("b", "b", req, new(raft.InstallSnapshotResponse), strings.NewReader(data))
		},
	}
	for kind, call := range calls {
		t.Run(kind, func(t *testing.T) {
			bubble(t, func(t *testing.T, net *lab) {
				a, b := net.open("a"), net.open("b")
				net.SetLink("a", "b", memtransport.Link{Latency: time.Minute, Duplicate: 1})
				if err := call(a); err == nil || len(b.got()) > 0 {
					t.Errorf("got %v, and b got %v", err, b.got())
				}
				if err := a.Close(); err != nil {
					t.Error(err)
				}
				time.Sleep(2 * time.Minute)
				if got := b.got(); !slices.Equal(got, []uint64{1, 1}) {
					t.Errorf("b got %v, want the request twice", got)
				}
				if kind == "InstallSnapshot" && !slices.Equal(b.data, []string{data, data}) {
					t.Errorf("b got the snapshots %q", b.data)
				}
			})
		})
	}
}

// pipe sends requests of the terms 1 to n through one pipeline to b, and returns
// how many were answered.
func pipe(t *testing.T, a *node, n uint64) (answered int) {
	t.Helper()
	p, err := a.AppendEntriesPipeline("b", "b")
	if err != nil {
		t.Fatal(err)
	}
	go func() {
		for i := range n {
			if _, err := p.AppendEntries(&raft.AppendEntriesRequest{Term: i + 1}, new(raft.AppendEntriesResponse)); err != nil {
				t.Error(err)
			}
		}
	}()
	for i := range n {
		f := <-p.Consumer()
		if f.Request().Term != i+1 {
			t.Errorf("answer %d is to request %d", i+1, f.Request().Term)
		}
		if f.Error() == nil {
			answered++
		}
	}
	if err := p.Close(); err != nil {
		t.Error(err)
	}
	return answered
}

// Jitter keeps a pipeline in order, and Reorder does not.
func TestReorder(t *testing.T) {
	const n = 200
	bubble(t, func(t *testing.T, net *lab) {
		a, b := net.open("a"), net.open("b")
		net.SetLink("a", "b", memtransport.Link{Jitter: 50 * time.Millisecond})
		if answered := pipe(t, a, n); answered != n || !slices.IsSorted(b.got()) {
			t.Errorf("jitter: %d of %d answered, arrived as %v", answered, n, b.got())
		}
	})
	bubble(t, func(t *testing.T, net *lab) {
		a, b := net.open("a"), net.open("b")
		net.SetLink("a", "b", memtransport.Link{Reorder: 0.2, Late: 100 * time.Millisecond})
		if answered := pipe(t, a, n); answered != n || slices.IsSorted(b.got()) || len(b.got()) != n {
			t.Errorf("reorder: %d of %d answered, arrived as %v", answered, n, b.got())
		}
	})
}

// TestTrace cuts the link from the hook, at a specific message.
func TestTrace(t *testing.T) {
	bubble(t, func(t *testing.T, net *lab) {
		var mu sync.Mutex
		var lines []string
		net.Trace = func(e memtransport.Event) {
			mu.Lock()
			defer mu.Unlock()
			lines = append(lines, strings.Join(strings.Fields(e.String())[1:], " "))
			if r, ok := e.Request.(*raft.RequestVoteRequest); ok && r.Term == 2 && e.Fate == memtransport.Arrived {
				net.Cut("b", "a")
			}
		}
		a, _ := net.open("a"), net.open("b")
		for term := range uint64(2) {
			if _, err := a.vote("b", term+1); (err == nil) != (term == 0) {
				t.Errorf("term %d: got %v", term+1, err)
			}
		}
		want := []string{
			"#1 a -> b RequestVote sent 100µs", "#1 a -> b RequestVote arrived", "#1 b => a RequestVote sent 100µs", "#1 b => a RequestVote arrived",
			"#2 a -> b RequestVote sent 100µs", "#2 a -> b RequestVote arrived", "#2 b => a RequestVote cut",
		}
		mu.Lock()
		defer mu.Unlock()
		if !slices.Equal(lines, want) {
			t.Errorf("got\n%s\nwant\n%s", strings.Join(lines, "\n"), strings.Join(want, "\n"))
		}
	})
}

// The fate of a link's messages depends only on the seed.
func TestSeed(t *testing.T) {
	fates := func(seed uint64, others int) (all string) {
		bubble(t, func(_ *testing.T, net *lab) {
			net.Seed = seed
			a, c := net.open("a"), net.open("c")
			net.open("b")
			net.SetLink(memtransport.Any, memtransport.Any, memtransport.Link{Drop: 0.5})
			for term := range uint64(40) {
				_, err := a.vote("b", term)
				all += map[bool]string{true: "+", false: "-"}[err == nil]
				for range others {
					_, _ = c.vote("b", term)
				}
			}
		})
		return all
	}
	if a, b := fates(1, 0), fates(1, 2); a != b {
		t.Errorf("the same seed, with more on other links:\n%s\n%s", a, b)
	}
	if a, b := fates(1, 0), fates(2, 0); a == b {
		t.Errorf("another seed makes no difference: %s", a)
	}
}

// TestTraceHasResponses checks that a traced response carries Raft's answer.
func TestTraceHasResponses(t *testing.T) {
	bubble(t, func(t *testing.T, net *lab) {
		var mu sync.Mutex
		var terms []uint64
		net.Trace = func(e memtransport.Event) {
			mu.Lock()
			defer mu.Unlock()
			if r, ok := e.Response.(*raft.RequestVoteResponse); ok && e.Answer && e.Fate == memtransport.Sent {
				terms = append(terms, r.Term)
			}
		}
		a, b := net.open("a"), net.open("b")
		if err := a.RequestVote("b", b.LocalAddr(), &raft.RequestVoteRequest{Term: 7}, new(raft.RequestVoteResponse)); err != nil {
			t.Fatal(err)
		}
		mu.Lock()
		defer mu.Unlock()
		if !slices.Equal(terms, []uint64{7}) {
			t.Errorf("answers on their way had the terms %v, want 7", terms)
		}
	})
}
