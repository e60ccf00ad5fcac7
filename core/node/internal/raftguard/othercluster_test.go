package raftguard

import (
	"io"
	"log/slog"
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

// Older releases recognize what is attached to a request by its exact length.
func TestTagsWithOlderReleases(t *testing.T) {
	tag := tagOf("c1")
	for _, tt := range []struct {
		name string
		run  uint64 // as the member has reported it
		want clusterTag
	}{
		{"unknown", 0, tag},
		{"current", tag.newRun(), tag},
	} {
		r := &Raft{cluster: tag}
		r.followers.m = map[raft.ServerID]follower{"n1": {clock: reading{run: tt.run}}}
		heartbeat := r.TagHeartbeat("n1", PermitEarlyElection(&raft.AppendEntriesRequest{Term: 1}, time.Second, 0))
		if got, n := r.tagIn(heartbeat), len(attachment(heartbeat)); got != tt.want || n != offerBytes {
			t.Errorf("%s: the heartbeat has the tag %x after %d bytes, want %x after %d", tt.name, got, n, tt.want, offerBytes)
		}
		request := &raft.AppendEntriesRequest{Term: 1, PrevLogEntry: 1}
		attachStamp(request, 1, reading{run: tag.inRun(tt.run)})
		sent, stamped := attachedTime(r.TagHeartbeat("n1", request))
		if got := r.tagIn(request); got != tt.want || !stamped || tt.run != 0 && sent.run != tt.run {
			t.Errorf("%s: the stamp has the tag %x and the run %x, want %x and %x", tt.name, got, sent.run, tt.want, tt.run)
		}
	}
	for _, n := range []int{toldBytes, offerBytes, len(linkTestMark)} {
		if got := len(tag.after(make([]byte, n))); got == offerBytes || got == stampedBytes {
			t.Errorf("with the tag, a field of %d bytes has the length of another kind", n)
		}
	}
}

// checkedLink answers a snapshot with the receiver's verdict.
type checkedLink struct {
	raft.Transport
	receiver *Raft
}

func (l checkedLink) InstallSnapshot(_ raft.ServerID, _ raft.ServerAddress, args *raft.InstallSnapshotRequest, _ *raft.InstallSnapshotResponse, _ io.Reader) error {
	return l.receiver.checkCluster(args)
}

func TestSnapshotOfAnotherCluster(t *testing.T) {
	_, link := raft.NewInmemTransport("")
	receiver := New(Config{ClusterID: "c1", Raft: raft.DefaultConfig(), Transport: link, Logger: slog.New(slog.DiscardHandler)})
	for cluster, accepted := range map[string]bool{"c1": true, "c2": false} {
		sender := New(Config{ClusterID: cluster}).sized(checkedLink{link, receiver})
		if err := sender.InstallSnapshot("n1", "", new(raft.InstallSnapshotRequest), nil, nil); (err == nil) != accepted {
			t.Errorf("from %s: got %v, want accepted %t", cluster, err, accepted)
		}
	}
}

func TestRefusedCandidateKeepsTagging(t *testing.T) {
	_, link := raft.NewInmemTransport("")
	r := New(Config{ClusterID: "c1", Raft: raft.DefaultConfig(), Transport: link, CheckSender: func(any) error { return errStarting }})
	answer := make(chan raft.RPCResponse, 1)
	r.TurnAway(raft.RPC{Command: new(raft.RequestVoteRequest), RespChan: answer})
	r.NoteReport("n1", time.Now(), (<-answer).Response.(*raft.RequestVoteResponse).RPCHeader)
	if r.followers.of("n1").older {
		t.Error("the voter counts as one of an older release")
	}
}
