package guard

import (
	"errors"
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/transport/grpctransport"
	"github.com/forkbikash/keyval/transport/internal/testbed"
	"github.com/forkbikash/keyval/transport/tcp"
)

// A duplicate of a snapshot arrives after the node has applied later entries.
func TestLateSnapshot(t *testing.T) {
	fault(t, receiver, func(l *lab) bool {
		n, a := l.start(setup{}, "a"), l.peer("a", nil)
		if resp, err := a.snapshot(2, 10, 2, "old"); err != nil || !resp.Success {
			l.Fatalf("the snapshot: %+v, %v", resp, err)
		}
		a.append(raft.AppendEntriesRequest{Term: 2, PrevLogEntry: 10, PrevLogTerm: 2, Entries: entries(2, 11, "new"), LeaderCommitIndex: 11})
		soon()
		if resp, err := a.snapshot(2, 10, 2, "old"); err != nil || !resp.Success {
			l.Errorf("the leader is told %+v, %v, and would send it again", resp, err)
		}
		return !slices.Equal(n.state.All(), []string{"old", "new"})
	})
}

// A node that has just started has applied nothing, but may have acknowledged all entries in the
// snapshot and more.
func TestLateSnapshotCoveredByLog(t *testing.T) {
	fault(t, receiver, func(l *lab) bool {
		n, a := l.start(setup{log: func(s raft.LogStore) raft.LogStore { return contiguous{s} }}, "a"), l.peer("a", nil)
		a.append(raft.AppendEntriesRequest{Term: 2, PrevLogEntry: 1, PrevLogTerm: 1, Entries: entries(2, 2, "x", "y", "z")})
		if resp, err := a.snapshot(2, 3, 2, "x", "y"); err != nil || !resp.Success {
			l.Errorf("the leader is told %+v, %v, and would send it again", resp, err)
		}
		return n.log.GetLog(4, new(raft.Log)) != nil
	})
}

// contiguous is a log store without gaps, which hashicorp/raft empties after a snapshot.
type contiguous struct{ raft.LogStore }

func (contiguous) IsMonotonic() bool { return true }

// A newer snapshot is installed, whatever the log contains at its index.
func TestNewerSnapshot(t *testing.T) {
	each(t, receiver, func(l *lab) {
		n, a := l.start(setup{}, "a"), l.peer("a", nil)
		a.append(raft.AppendEntriesRequest{Term: 2, PrevLogEntry: 1, PrevLogTerm: 1, Entries: entries(2, 2, "lost", "lost", "lost")})
		resp, err := a.snapshot(3, 3, 3, "kept")
		if err != nil || !resp.Success || !slices.Equal(n.state.All(), []string{"kept"}) {
			l.Errorf("got %+v, %v, and the state %v", resp, err, n.state.All())
		}
	})
}

// slowData is a snapshot that is slow to read.
type slowData struct{ io.Reader }

func (s slowData) Read(p []byte) (int, error) {
	time.Sleep(200 * time.Millisecond)
	return s.Reader.Read(p)
}

// A node that receives a long snapshot must follow the leader, even if it had started an election.
func TestSnapshotForACandidate(t *testing.T) {
	each(t, receiver, func(l *lab) {
		n, a := l.start(setup{}, "a"), l.peer("a", nil)
		for n.State() != raft.Candidate {
			time.Sleep(time.Millisecond)
		}
		term := n.CurrentTerm() // hashicorp/raft only steps down for a later term
		installed := make(chan error, 1)
		go func() {
			_, err := a.install(term, 10, term, len(`["new"]`), slowData{strings.NewReader(`["new"]`)})
			installed <- err
		}()
		time.Sleep(50 * time.Millisecond)
		if began := time.Now(); !a.append(raft.AppendEntriesRequest{Term: term}) || time.Since(began) > 10*time.Millisecond {
			l.Errorf("the heartbeat was answered after %v, or refused", time.Since(began))
		}
		if err := <-installed; err != nil || !slices.Equal(n.state.All(), []string{"new"}) {
			l.Errorf("got %v, and the state %v", err, n.state.All())
		}
	})
}

// ahead has applied everything, and so skips every snapshot.
type ahead struct{ agreeable }

func (ahead) hasApplied(uint64) bool { return true }

// A sender that stalls in the middle of a snapshot blocks neither other requests nor Close.
func TestStalledSkippedSnapshotBlocksNothing(t *testing.T) {
	port := func(string) string { return testbed.FreeAddr(t) }
	for name, open := range map[string]opener{
		"tcp":                   ours(t, tcp.Open, port),
		"grpc":                  ours(t, grpctransport.Open, port),
		"raft.NetworkTransport": networkTransport(t),
	} {
		t.Run(name, func(t *testing.T) {
			a, inner := open("a"), open("b")
			b, g := Wrap(inner)
			g.attach(ahead{})
			data, more := io.Pipe()
			sent := make(chan error, 1)
			go func() {
				request := &raft.InstallSnapshotRequest{Size: 1 << 20}
				sent <- a.InstallSnapshot("b", b.LocalAddr(), request, new(raft.InstallSnapshotResponse), data)
			}()
			if _, err := more.Write(make([]byte, 1<<19)); err != nil {
				t.Fatal(err)
			}
			go func() {
				_ = a.RequestVote("b", b.LocalAddr(), new(raft.RequestVoteRequest), new(raft.RequestVoteResponse))
			}() // Close ends it
			<-b.Consumer()
			if err := b.(raft.WithClose).Close(); err != nil {
				t.Error(err)
			}
			_ = more.CloseWithError(errors.New("the disk is gone")) // never fails
			if err := <-sent; err == nil {
				t.Error("half a snapshot was taken for a whole one")
			}
			if err := a.(raft.WithClose).Close(); err != nil {
				t.Error(err)
			}
		})
	}
}
