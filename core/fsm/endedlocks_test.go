package fsm

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/forkbikash/keyval/core/command"
	pb "github.com/forkbikash/keyval/core/command/commandpb"
)

func putLeased(key string, lease uint64) *pb.Command {
	return command.Write(command.PutLeased([]byte(key), nil, lease))
}

func deleteKey(key string) *pb.Command { return command.Write(command.Delete([]byte(key))) }

func TestRestoreOmitsEndedLocks(t *testing.T) {
	const lease, negative = 0x1f, 1<<64 - 0x2a
	locks := []string{"_elections/job/a", "_locks/job/a", "_locks/job/again", "etcd/-2a", "etcd/1f"}
	others := []string{"_locks/by-hand", "_locks/job/held", "etcd/20", "etcd/31", "nodes/web1f", "x/_locks/a"}
	for name, c := range map[string]struct {
		then func(*versioned) // what happens to the cluster before the restore
		want []string
	}{
		"the same cluster":    {func(*versioned) {}, others},
		"after a compaction":  {func(v *versioned) { v.must(command.Compact(v.Revision())) }, others},
		"a recovered cluster": {func(v *versioned) { v.ForceNewCluster(99, 2, epoch, "recovered", "node0") }, others},
		"another cluster":     {func(v *versioned) { v.State = follow(t, New(), command.InitCluster("other")) }, slices.Concat(locks, others)},
	} {
		for _, bulkFrom := range []int{1, bulkKeys} { // a lease with many keys has a tree
			v := (&versioned{New(), t, newest}).must(command.InitCluster("own"))
			v.must(command.GrantLeaseWithID(lease, time.Minute), command.GrantLeaseWithID(negative, time.Minute))
			for _, key := range slices.Concat(locks, others) {
				v.must(putLeased(key, lease))
			}
			v.must(putLeased("etcd/-2a", negative), put("_locks/by-hand", ""), command.Compact(v.Revision()+2))
			restore := restoration(7, snapshotOf(t, v.State), 1<<20, false)
			for _, key := range slices.Concat(locks, others) {
				if key != "_locks/job/held" {
					v.must(deleteKey(key))
				}
			}
			v.must(putLeased("_locks/job/again", lease), putLeased("_locks/job/held", lease))
			c.then(v)
			replica := &versioned{restored(t, v.State), t, newest}
			v.bulkFrom = bulkFrom
			revision := v.must(restore[0]).try(restore[1]).Revision

			page, err := v.List(Query{Revision: revision})
			var got []string
			for _, kv := range page.Items {
				got = append(got, kv.Key)
			}
			if want := slices.Sorted(slices.Values(c.want)); err != nil || !slices.Equal(got, want) {
				t.Errorf("%s: got %q, %v, want %q", name, got, err, want)
			}
			if events, _, err := v.Events(Range{}, Position{Revision: revision}, 0); err != nil || len(events) > 0 || v.Oldest() != revision {
				t.Errorf("%s: after revision %d, the history begins at %d and has %v, %v", name, revision, v.Oldest(), events, err)
			}
			if a, b := replica.must(restore...).Summary(), restored(t, v.State).Summary(); a != v.Summary() || b != a {
				t.Errorf("%s: a replica has %+v and a snapshot %+v, want %+v", name, a, b, v.Summary())
			}
			if r := v.must(command.RevokeLease(lease, 0)).try(restore[1]); r.Err != nil || r.Revision != revision {
				t.Errorf("%s: a retry has the result %+v, want revision %d", name, r, revision)
			}
		}
	}
}

// The order is part of the replicated history.
func TestRestoreRecordsEndedLocksInOrder(t *testing.T) {
	v, keys := &versioned{New(), t, newest}, Prefix("_locks/")
	for lease := range uint64(20) {
		v.must(command.GrantLeaseWithID(100-lease, time.Minute), putLeased(fmt.Sprint("_locks/a/", lease), 100-lease))
	}
	backup := v.Revision()
	restore := restoration(7, snapshotOf(t, v.State), 1<<20, false)
	v.must(command.Write(command.DeleteRange(nil, nil))).must(restore...)
	deletions := v.Changes(ChangeQuery{Range: keys, After: backup, Start: ChangeCursor{Revision: v.Revision()}}).Changes
	if len(deletions) != 20 || !slices.IsSortedFunc(deletions, func(a, b Change) int { return strings.Compare(a.Key, b.Key) }) {
		t.Errorf("got %+v, want 20 deletions in the order of their keys", deletions)
	}
	v.must(put("a", "")).must(command.Compact(v.Revision()))
	if page, err := v.Diff(DiffQuery{Range: keys, Then: backup, Past: true}); err != nil || !page.Incomplete {
		t.Errorf("beyond the history, the locks of the backup are %+v, %v; want an incomplete listing", page, err)
	}
}
