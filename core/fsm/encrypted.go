package fsm

import (
	"slices"

	"github.com/forkbikash/keyval/core/kubernetes"
)

// Kubernetes turns on encryption at rest by rewriting its objects, and relies on the next compaction to
// destroy their plain versions. This file removes those from the journal and the history.

func (r record) encrypted() bool {
	return !r.empty() && kubernetes.IsEncrypted(r.fields().value.head())
}

func (r record) unencrypted() bool { return !r.empty() && !r.encrypted() }

func (e *edit) ofKubernetes() bool { return kubernetes.IsObject(e.key()) }

// dropUnencrypted removes the plain versions of each Kubernetes object that precede an encrypted version of
// it, up to the compacted revision. It keeps no state, so it also finds what an earlier format or a restore
// has left.
func (s *State) dropUnencrypted() {
	s.forgetUnencrypted()
	encrypted := s.encryptedAt()
	if len(encrypted) == 0 {
		return
	}
	s.journal.erase(func(e *edit) bool {
		return e.revision <= encrypted[e.key()] && !e.isErased() && (e.before.unencrypted() || e.after.unencrypted())
	})
}

// forgetUnencrypted compacts the history past the last compacted change that has encrypted an object. The
// history has such changes because etcd's clients can watch the revision of their compaction, or after a
// restore.
func (s *State) forgetUnencrypted() {
	h := &s.history
	for n := h.after(max(h.compacted, h.oldest)); n > h.floor; n-- {
		c := h.change(n - 1)
		if !c.rec.encrypted() || !kubernetes.IsObject(c.rec.key()) {
			continue
		}
		if c.old.unencrypted() || s.versionOf(c.rec.key(), h.oldest).unencrypted() {
			rewrite := h.recordsOf(c.revision)
			h.forget(c.revision)
			h.rewrite = rewrite
			return
		}
	}
}

// maxRewrite is how many keys an ordinary transaction of etcd can write. A snapshot's header lists them.
const maxRewrite = 128

// recordsOf returns what a revision has written. It returns nil if that is too much, or if the keys at that
// revision would not tell, because one of them was changed twice.
func (h *history) recordsOf(revision uint64) (records []record) {
	for n, end := h.after(revision-1), h.after(revision); n < end; n++ {
		rec := h.change(n).rec
		if rec.empty() || len(records) == maxRewrite || slices.ContainsFunc(records, func(r record) bool { return r.key() == rec.key() }) {
			return nil
		}
		records = append(records, rec)
	}
	return records
}

func (h *history) rewrittenKeys() (keys [][]byte) {
	for _, rec := range h.rewrite {
		keys = append(keys, bytesOf(rec.key()))
	}
	return keys
}

// rewriteEvents is [State.Events] for the changes in h.rewrite. If none of them follows the position in r, it returns
// no events, and the position from which the history continues.
func (h *history) rewriteEvents(r Range, after Position, limit int) ([]Event, Position) {
	within := after.Revision == h.oldest && after.N > 0
	if h.watchable() >= h.oldest || !within && after != (Position{Revision: h.oldest - 1}) {
		return nil, after
	}
	f := eventReader{Range: r, limit: limit, at: Position{h.oldest, after.N}}
	for _, rec := range h.rewrite[min(after.N, len(h.rewrite)):] {
		if !f.add(&change{rec: rec, deleted: !rec.live()}) {
			return f.events, f.at.before()
		}
	}
	f.reach(0)
	return f.events, Position{Revision: h.oldest}
}

// encryptedAt returns the revision of the last encrypted version, up to the compacted revision, of the
// Kubernetes objects in the journal that have one.
func (s *State) encryptedAt() map[string]uint64 {
	revisions, compacted := map[string]uint64{}, s.history.compacted
	note := func(rec record) {
		if rec.encrypted() && rec.mod() <= compacted {
			revisions[rec.key()] = max(revisions[rec.key()], rec.mod())
		}
	}
	for c := range classes {
		q := &s.journal.classes[c]
		for i := 0; i < q.len && q.kubernetes > 0; i++ {
			if e := q.at(i); e.ofKubernetes() {
				note(e.before)
				note(e.after)
				note(s.versionOf(e.key(), max(compacted, s.history.oldest))) // its edit may have been evicted
			}
		}
	}
	return revisions
}
