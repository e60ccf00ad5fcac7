package peers

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

// modelPeer is what a tracker should know about a member.
type modelPeer struct {
	Member
	reachedAt raft.ServerAddress // where requests go
	heard     time.Time
	failed    uint64
	failing   bool
	behind    bool
}

// model applies random changes to a tracker and to a simple copy of what it should know.
type model struct {
	*rand.Rand
	tracker *Tracker
	members map[raft.ServerID]*modelPeer
	term    uint64
	now     time.Time
}

var modelIDs = []raft.ServerID{"n1", "n2", "n3"}

// address returns one of so few addresses that members often return to an earlier one.
func (m *model) address() raft.ServerAddress { return raft.ServerAddress(fmt.Sprint("a", m.IntN(3))) }

// step makes one change, and returns its name and the ids that the next Sync should return.
func (m *model) step() (name string, changed []raft.ServerID) {
	id := modelIDs[m.IntN(len(modelIDs))]
	p := m.members[id]
	m.now = m.now.Add(time.Duration(1+m.IntN(300)) * time.Millisecond)
	if p == nil {
		if m.IntN(2) == 0 {
			m.tracker.NoteFailure(id, m.now)
			return "fail after the removal", []raft.ServerID{id}
		}
		at := m.address()
		m.members[id] = &modelPeer{ID: id, Address: at, reachedAt: at}
		return "join", nil
	}
	switch m.IntN(10) {
	case 0:
		delete(m.members, id)
		return "remove", []raft.ServerID{id}
	case 1:
		if p.Incarnation++; p.Incarnation == 1 {
			return "learn the incarnation", nil
		}
		p.reachedAt, p.failed, p.failing = p.Address, 0, false
		return "replace", []raft.ServerID{id}
	case 2:
		if to := m.address(); to != p.Address {
			p.Address, p.reachedAt = to, to
			changed = []raft.ServerID{id}
		}
		return "move", changed
	case 3:
		p.reachedAt = m.address()
		m.tracker.Relocate(id, p.Address, p.reachedAt)
		return "relocate", nil
	case 4:
		m.term++
		m.tracker.Watch(id, m.term, m.now)
		for _, p := range m.members {
			p.heard, p.behind = time.Time{}, false
		}
		return "begin a term", nil
	case 5:
		m.tracker.NoteAck(id, Ack{Term: m.term - 1, Sent: m.now}, m.now)
		m.tracker.AwaitEntry(id, m.term-1, 1)
		return "hear of an earlier term", nil
	case 6:
		m.tracker.Count(id, Traffic{Failed: 1})
		m.tracker.NoteFailure(id, m.now)
		p.failed, p.failing = p.failed+1, true
		return "fail", nil
	case 7:
		m.tracker.AwaitEntry(id, m.term, 1)
		p.behind = true
		return "fall behind", nil
	}
	m.tracker.NoteAnswer(id)
	m.tracker.NoteAck(id, Ack{Term: m.term, Sent: m.now}, m.now)
	p.heard, p.failing = m.now, false
	return "acknowledge", nil
}

// check calls Sync, and compares the tracker with the model.
func (m *model) check(wantChanged []raft.ServerID) error {
	var members []Member
	for _, p := range m.members {
		members = append(members, p.Member)
	}
	if got := m.tracker.Sync(members); !slices.Equal(got, wantChanged) {
		return fmt.Errorf("got the changed members %v, want %v", got, wantChanged)
	}
	if got := len(m.tracker.records); got != len(members) {
		return fmt.Errorf("got %d records, want %d", got, len(members))
	}
	type view struct {
		address                   raft.ServerAddress
		heard                     time.Time
		failed                    uint64
		responds, failing, behind bool
	}
	for id, p := range m.members {
		known := m.tracker.Get(id, m.now)
		got := view{m.tracker.AddressOf(id, p.Address), known.Sent, known.Traffic.Failed, known.Responds(), known.Silence.Failing, known.Behind()}
		want := view{p.reachedAt, p.heard, p.failed, m.now.Sub(p.heard) < time.Second, p.failing, p.behind}
		if got != want {
			return fmt.Errorf("%s: got %+v, want %+v", id, got, want)
		}
	}
	return nil
}

func TestTrackerMatchesModel(t *testing.T) {
	for seed := range uint64(50) {
		m := model{rand.New(rand.NewPCG(seed, 0)), New(time.Second), map[raft.ServerID]*modelPeer{}, 1, time.Now()}
		m.tracker.Watch("n1", m.term, m.now)
		m.tracker.Sync(nil)
		for i := range 200 {
			name, changed := m.step()
			if err := m.check(changed); err != nil {
				t.Fatalf("seed %d, step %d (%s): %v", seed, i, name, err)
			}
		}
	}
}

// A failing member is logged after a heartbeat timeout, and then only as a reminder.
func TestFailuresAreDueRarely(t *testing.T) {
	tracker, began := New(time.Second), time.Now()
	var got []time.Duration
	for after := time.Duration(0); after < 2*silenceReminder; after += time.Second / 2 {
		if _, due := tracker.NoteFailure("n1", began.Add(after)); due {
			got = append(got, after)
		}
	}
	if want := []time.Duration{time.Second, time.Second + silenceReminder}; !slices.Equal(got, want) {
		t.Errorf("got failures that are due after %v, want %v", got, want)
	}
}

func TestHeartbeatsDoNotAllocate(t *testing.T) {
	tracker, now := New(time.Second), time.Now()
	servers := []raft.Server{{ID: "n0"}, {ID: "n1"}, {ID: "n2"}}
	got := testing.AllocsPerRun(10, func() {
		tracker.Get("n1", now)
		tracker.NoteAnswer("n1")
		tracker.AddressOf("n1", "a1")
		tracker.NoteAck("n1", Ack{Term: 1, Sent: now}, now)
		tracker.Count("n1", Traffic{Sent: 1})
		tracker.Prove(1, "n0", servers) // only a new proof is allocated
	})
	if got > 0 {
		t.Errorf("got %v allocations, want none", got)
	}
}
