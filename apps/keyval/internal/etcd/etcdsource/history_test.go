package etcdsource

import (
	"strings"
	"testing"

	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/proto"

	"github.com/forkbikash/keyval/apps/keyval/internal/etcd/etcddata"
)

// writes returns the events that write the values to a new key, from revision 2 on.
func writes(t *testing.T, key string, values ...string) (events []event) {
	t.Helper()
	var before row
	for i, value := range values {
		revision := int64(i + 2)
		after, err := proto.Marshal(&mvccpb.KeyValue{Key: []byte(key), Value: []byte(value), CreateRevision: 2, ModRevision: revision, Version: revision - 1})
		if err != nil {
			t.Fatal(err)
		}
		events, before = append(events, event{revision, before, after}), after
	}
	return events
}

func TestHistoryBeginsWhereKeyvalCanFollow(t *testing.T) {
	all := writes(t, "k", "a", "b", strings.Repeat("c", 1000), "d", "e")
	for _, tt := range []struct {
		name   string
		limits history
		events []event
		oldest int64
	}{
		{"everything", history{maxRevisions: 9, maxBytes: 9000}, all, 1},
		{"limit of revisions", history{maxRevisions: 2, maxBytes: 9000}, all, 4},
		{"limit of bytes", history{maxRevisions: 9, maxBytes: 500}, all, 5},
		{"gap", history{maxRevisions: 9, maxBytes: 9000}, []event{all[0], all[3], all[4]}, 4},
		{"skipped version", history{maxRevisions: 9, maxBytes: 9000}, []event{all[0], {3, nil, all[1].after}, all[2]}, 3},
		{"long key", history{maxRevisions: 9, maxBytes: 1 << 20}, writes(t, strings.Repeat("k", 1<<16), "a"), 2},
	} {
		h := &tt.limits
		h.forget(1)
		for _, e := range tt.events {
			h.add(e)
			h.trim()
		}
		if h.oldest != tt.oldest || int64(len(h.events)) != tt.events[len(tt.events)-1].revision-tt.oldest {
			t.Errorf("%s: got %d events after revision %d, want all after %d", tt.name, len(h.events), h.oldest, tt.oldest)
		}
	}
}

func TestContradicts(t *testing.T) {
	events := writes(t, "k", "a", "b", "c")
	s := &saved{revision: 4, history: &history{oldest: 2, events: events[1:]}, checksum: events[2].after.hash(), leases: map[int64]int64{7: 60}}
	log := &wal{first: 10, applied: 20, lastOfLeases: 19, lastOfAccess: 19, changes: []change{{index: 20, kind: changeNothing}}}
	d := &Dir{Contents: s, saved: s, Index: 20, AccessRevision: 4, log: log}
	other := writes(t, "k", "a", "x")[1].after.hash()
	for _, tt := range []struct {
		name string
		at   etcddata.Checkpoint
		want bool
	}{
		{"same state", etcddata.Checkpoint{Index: 20, Revision: 3, Checksum: s.checksum, Leases: d.leasesAt(20), Access: 4}, false},
		{"same keys earlier, before leases and users changed", etcddata.Checkpoint{Index: 18, Revision: 2, Checksum: events[1].after.hash(), Leases: 1, Access: 3}, false},
		{"other keys earlier", etcddata.Checkpoint{Index: 18, Revision: 2, Checksum: other, Leases: 0, Access: 0}, true},
		{"a revision that d lacks", etcddata.Checkpoint{Index: 19, Revision: 4, Checksum: other, Leases: 0, Access: 0}, true},
		{"a revision that no entry explains", etcddata.Checkpoint{Index: 19, Revision: 2, Checksum: events[1].after.hash(), Leases: 0, Access: 0}, true},
		{"other leases", etcddata.Checkpoint{Index: 19, Revision: 3, Checksum: s.checksum, Leases: 1, Access: 4}, true},
		{"a change of users that d has missed", etcddata.Checkpoint{Index: 19, Revision: 3, Checksum: s.checksum, Leases: 0, Access: 5}, true},
		{"before the history", etcddata.Checkpoint{Index: 5, Revision: 0, Checksum: 0, Leases: 1, Access: 1}, false},
	} {
		if got := d.Contradicts(tt.at); got != tt.want {
			t.Errorf("%s: got %t, want %t", tt.name, got, tt.want)
		}
	}
}
