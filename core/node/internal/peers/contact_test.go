package peers

import (
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

// A heartbeat shows where a log ends but not whether it matches, and no request proves anything
// about another term.
func TestContacts(t *testing.T) {
	tracker, now := New(time.Second), time.Now()
	for _, step := range []struct {
		what string
		ack  Ack
		want Contact
	}{
		{"a heartbeat", Ack{Term: 3, Sent: now, Heartbeat: true, LastIndex: 100}, Contact{Sent: now, LastIndex: 100}},
		{"replication", Ack{Term: 3, Sent: now.Add(1), LastIndex: 90}, Contact{Sent: now.Add(1), LastIndex: 90, Matched: true}},
		{"a heartbeat after it", Ack{Term: 3, Sent: now.Add(2), Heartbeat: true, LastIndex: 95}, Contact{Sent: now.Add(2), LastIndex: 95, Matched: true}},
		{"one that left before", Ack{Term: 3, Sent: now, Heartbeat: true, LastIndex: 90}, Contact{Sent: now.Add(2), LastIndex: 95, Matched: true}},
		{"one of an earlier term", Ack{Term: 2, Sent: now.Add(3), LastIndex: 99}, Contact{Sent: now.Add(2), LastIndex: 95, Matched: true}},
		{"one of the next term", Ack{Term: 4, Sent: now.Add(3), Heartbeat: true, LastIndex: 99}, Contact{Sent: now.Add(3), LastIndex: 99}},
	} {
		tracker.NoteAck("n1", step.ack, now)
		if got := tracker.Get("n1", now).Contact; got != step.want {
			t.Errorf("after %s: got %+v, want %+v", step.what, got, step.want)
		}
	}
}

// A response to a request sent before the read arrived, as a process finds after a pause, does not
// confirm leadership.
func TestLeadershipIsProvenByVotersAtTheTimeOfSending(t *testing.T) {
	voter := func(id raft.ServerID) raft.Server { return raft.Server{ID: id, Suffrage: raft.Voter} }
	servers := []raft.Server{
		voter("n0"), voter("n1"), voter("n2"), voter("n3"), voter("n4"),
		{ID: "x1", Suffrage: raft.Nonvoter},
		{ID: "x2", Suffrage: raft.Nonvoter},
	}
	start := time.Now()
	at := func(s int) time.Time { return start.Add(time.Duration(s) * time.Second) }
	c := New(time.Second)
	for _, step := range []struct {
		id   raft.ServerID
		sent int
		term uint64
		want Quorum
	}{
		{"x1", 9, 3, Quorum{}},
		{"x2", 9, 3, Quorum{}},
		{"n1", 1, 3, Quorum{}},
		{"n2", 2, 3, Quorum{3, at(1)}},
		{"n2", 8, 3, Quorum{3, at(1)}},
		{"n3", 5, 3, Quorum{3, at(5)}},
		{"n1", 4, 3, Quorum{3, at(5)}},
		{"n0", 9, 3, Quorum{3, at(5)}}, // the leader counts only once
		{"n4", 20, 4, Quorum{3, at(5)}},
		{"n4", 30, 3, Quorum{3, at(5)}}, // the other term has begun
		{"n3", 21, 4, Quorum{4, at(20)}},
	} {
		c.NoteAck(step.id, Ack{Term: step.term, Sent: at(step.sent), Heartbeat: true}, at(step.sent))
		c.Prove(step.term, "n0", servers)
		if got := c.Quorum(); got != step.want {
			t.Errorf("after %s acknowledged what was sent at %d in term %d: got %v, want %v", step.id, step.sent, step.term, got, step.want)
		}
	}
}

// A failure counts only if it follows a time in which entries waited and the member stored none.
func TestDrops(t *testing.T) {
	began := time.Now()
	at := func(s int) time.Time { return began.Add(time.Duration(s) * time.Second) }
	for _, tt := range []struct {
		name                   string
		since, stored, dropped int
		want                   bool
	}{
		{"after a stall", 10, 0, 15, true},
		{"before the entries waited", 10, 0, 8, false},
		{"soon after they began to wait", 10, 0, 11, false},
		{"while the member advances", 10, 14, 15, false},
		{"before the member advanced", 10, 20, 15, false},
	} {
		tracker := New(time.Second)
		tracker.NoteAck("n1", Ack{Term: 1, Sent: at(tt.stored), LastIndex: 7}, at(tt.stored))
		tracker.NoteAck("n1", Ack{Term: 1, Sent: at(30), LastIndex: 7}, at(30))
		tracker.NoteDrop("n1", 1, at(tt.dropped))
		if got := tracker.Get("n1", at(30)).Drops(at(tt.since), 5*time.Second); got != tt.want {
			t.Errorf("a failure %s: got %v, want %v", tt.name, got, tt.want)
		}
	}
}
