package fsm

import (
	"cmp"
	"iter"
	"slices"
	"strings"
	"sync"
	"time"

	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/forkbikash/keyval/core/access"
	pb "github.com/forkbikash/keyval/core/command/commandpb"
)

// View is the state at one revision, without its history, for writing it in another format. Entries
// may be applied while it is read. It must be released, and must not be read afterwards.
type View struct {
	Revision uint64
	// LastID is as in [State.LastID].
	LastID uint64
	// Settings omits the settings that [State.HasDefault] reports, and the quota unless [State.QuotaChosen].
	Settings *pb.Settings
	Access   *access.Rules
	Quotas   []*pb.Quota

	state   *State
	keys    uint64
	leases  []lease
	now     *pin // its base state is that at Revision
	newest  *pin // its changes are those of Revision, if the history has them
	sorted  func() []revisionRecord
	release func()
}

// revisionRecord is a record with its mod revision, so that sorting rarely reads the record.
type revisionRecord struct {
	mod uint64
	rec record
}

// View pins the current state.
func (s *State) View() *View {
	s.mu.Lock()
	defer s.mu.Unlock()
	v := &View{
		Revision: s.revision, LastID: s.lastID, Settings: &pb.Settings{}, Access: s.Access(),
		state: s, keys: s.keys, leases: s.leases.list(),
		now: s.pinFrom(s.history.next), newest: s.pinFrom(s.history.after(max(s.history.oldest+1, s.revision) - 1)),
	}
	v.Quotas, _ = s.quotas.messages()
	eachSetting(v.Settings, func(f protoreflect.FieldDescriptor, _ bool, _ uint64) {
		if !s.cluster.hasDefault(f) {
			v.Settings.ProtoReflect().Set(f, protoreflect.ValueOfUint64(s.cluster.value(f)))
		}
	})
	if !quotaChosen(s.cluster.limits.quota, s.cluster.explicit) {
		v.Settings.QuotaBytes = nil
	}
	v.sorted = sync.OnceValue(v.sortKeys)
	v.release = sync.OnceFunc(func() {
		s.unpin(v.now)
		s.unpin(v.newest)
	})
	return v
}

// Release drops what only this view kept. Further calls do nothing.
func (v *View) Release() { v.release() }

// Urgent is like [Snapshot.Urgent].
func (v *View) Urgent() bool { return v.state.urgent(v.now) }

// Keys yields the keys, ordered by mod revision and then by key. The first call sorts references to
// them, which takes 24 bytes per key.
func (v *View) Keys() iter.Seq[KeyValue] {
	return func(yield func(KeyValue) bool) {
		for _, r := range v.sorted() {
			if !yield(r.rec.keyValue()) {
				return
			}
		}
	}
}

func (v *View) sortKeys() []revisionRecord {
	all := make([]revisionRecord, 0, v.keys)
	for c := (cursor{state: v.state, pin: v.now}); c.next(); {
		for _, rec := range c.records {
			all = append(all, revisionRecord{rec.mod(), rec})
		}
	}
	slices.SortFunc(all, func(a, b revisionRecord) int {
		if a.mod != b.mod {
			return cmp.Compare(a.mod, b.mod)
		}
		return strings.Compare(a.rec.key(), b.rec.key())
	})
	return all
}

// Deleted yields the keys that the view's revision deleted, unless the history was compacted up to
// it. The same revision may have written them again.
func (v *View) Deleted() iter.Seq[string] {
	return func(yield func(string) bool) {
		for rec := range v.state.changesOf(v.newest) {
			if !rec.live() && !yield(rec.key()) {
				return
			}
		}
	}
}

// Leases yields the leases, ordered by id. It does not count their keys.
func (v *View) Leases() iter.Seq[Lease] {
	return func(yield func(Lease) bool) {
		for _, l := range v.leases {
			ttl := time.Duration(l.ttl) * time.Millisecond
			if !yield(Lease{ID: l.id, TTL: ttl, Generation: l.generation, Owner: l.owner}) {
				return
			}
		}
	}
}
