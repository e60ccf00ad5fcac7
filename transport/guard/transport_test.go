package guard

import (
	"errors"
	"testing"

	"github.com/hashicorp/raft"
)

type bare struct{ raft.Transport }

type bareVotes struct {
	raft.Transport
	raft.WithPreVote
}

type barePeers struct {
	raft.Transport
	raft.WithPeers
}

// hashicorp/raft detects support for pre-vote from a transport's methods.
func TestOptionalInterfaces(t *testing.T) {
	_, inmem := raft.NewInmemTransport("")
	for name, tt := range map[string]struct {
		wraps        raft.Transport
		votes, peers bool
	}{
		"all":     {inmem, true, true},
		"none":    {bare{inmem}, false, false},
		"votes":   {bareVotes{inmem, inmem}, true, false},
		"connect": {barePeers{inmem, inmem}, false, true},
	} {
		t.Run(name, func(t *testing.T) {
			got, _ := Wrap(tt.wraps)
			if _, ok := got.(raft.WithPreVote); ok != tt.votes {
				t.Errorf("WithPreVote: got %t, want %t", ok, tt.votes)
			}
			if _, ok := got.(raft.WithPeers); ok != tt.peers {
				t.Errorf("WithPeers: got %t, want %t", ok, tt.peers)
			}
			c, ok := got.(raft.WithClose)
			if !ok {
				t.Fatal("Close is missing, with which Raft ends the guard")
			}
			if err := errors.Join(c.Close(), c.Close()); err != nil {
				t.Error(err)
			}
		})
	}
}

// If Attach is forgotten, the error explains why no leader is elected.
func TestNotAttached(t *testing.T) {
	_, inmem := raft.NewInmemTransport("")
	wrapped, g := Wrap(inmem)
	for name, err := range map[string]error{
		"AppendEntries":  wrapped.AppendEntries("b", "b", new(raft.AppendEntriesRequest), new(raft.AppendEntriesResponse)),
		"RequestVote":    wrapped.RequestVote("b", "b", new(raft.RequestVoteRequest), new(raft.RequestVoteResponse)),
		"RequestPreVote": wrapped.(raft.WithPreVote).RequestPreVote("b", "b", new(raft.RequestPreVoteRequest), new(raft.RequestPreVoteResponse)),
		"TimeoutNow":     wrapped.TimeoutNow("b", "b", new(raft.TimeoutNowRequest), new(raft.TimeoutNowResponse)),
	} {
		if !errors.Is(err, errNotAttached) {
			t.Errorf("%s: %v", name, err)
		}
	}
	defer func() {
		if recover() == nil {
			t.Error("no Raft was taken for one")
		}
	}()
	g.Attach(nil)
}

// A node is closed while pipelined entries wait in its queue.
func TestCloseWithEntriesInTheQueue(t *testing.T) {
	_, a := raft.NewInmemTransport("a")
	_, inner := raft.NewInmemTransport("b")
	b, g := Wrap(inner)
	g.attach(agreeable{})
	a.Connect("b", inner)
	p, err := a.AppendEntriesPipeline("b", "b")
	if err != nil {
		t.Fatal(err)
	}
	sent, err := p.AppendEntries(&raft.AppendEntriesRequest{Term: 7, Entries: []*raft.Log{{Index: 1}}}, new(raft.AppendEntriesResponse))
	if err != nil {
		t.Fatal(err)
	}
	if err := b.(raft.WithClose).Close(); err != nil {
		t.Error(err)
	}
	if err := sent.Error(); err == nil {
		t.Error("the entries were taken")
	}
	if err := p.Close(); err != nil {
		t.Error(err)
	}
}
