package fsm

import "github.com/forkbikash/keyval/core/kubernetes"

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
			alone := h.after(c.revision)-h.after(c.revision-1) == 1 // as all of Kubernetes' writes are
			if h.forget(c.revision); alone {
				h.rewrite = c.rec
			}
			return
		}
	}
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
