package fsm

import (
	"bytes"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/forkbikash/keyval/core/command"
	pb "github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/kubernetes"
)

const secretKey, cipherText = "/registry/secrets/shop/db", "k8s:enc:aescbc:v1:key1:x"

// holds reports whether a backup would contain some text.
func (v *versioned) holds(text string) bool {
	return bytes.Contains(uncompressed(v.t, v.State), []byte(text))
}

// compactAsEtcd compacts up to the newest revision, as etcdctl does.
func (v *versioned) compactAsEtcd() *versioned {
	v.try(command.CompactAsEtcd(v.Revision() - 1))
	return v
}

func TestCompactionDropsWhatKubernetesHasEncrypted(t *testing.T) {
	plain, encrypt, other := put(secretKey, "hunter2"), put(secretKey, cipherText), put("/registry/pods/a", "")
	evicted := slices.Concat( // the rewrite is a change of a busy key, which those of another one push out
		[]*pb.Command{journalBytes(64_000), plain}, slices.Repeat([]*pb.Command{put(secretKey, "")}, 64),
		[]*pb.Command{encrypt}, slices.Repeat([]*pb.Command{put("a", "")}, 200),
	)
	for name, c := range map[string]struct {
		before []*pb.Command
		kept   bool
	}{
		"at the compacted revision": {[]*pb.Command{plain, encrypt}, false},
		"earlier":                   {[]*pb.Command{plain, plain, encrypt, other}, false},
		"large":                     {[]*pb.Command{put(secretKey, "hunter2"+text(0, 5000)), put(secretKey, cipherText+text(0, 5000))}, false},
		"deleted afterwards":        {[]*pb.Command{plain, encrypt, deleteKey(secretKey), other}, false},
		"deleted in between":        {[]*pb.Command{plain, deleteKey(secretKey), encrypt}, false},
		"replaced in one revision":  {[]*pb.Command{plain, command.Write(command.Delete([]byte(secretKey)), encrypt.GetWrite().GetMutations()[0])}, false},
		"with a lease": {[]*pb.Command{
			plain, command.GrantLeaseWithID(7, time.Minute), command.Write(command.PutLeased([]byte(secretKey), []byte(cipherText), 7)), command.RevokeLease(7, 0),
		}, false},
		"the limits came first":   {[]*pb.Command{keepOneRevision(), plain, encrypt, other, other}, false},
		"its rewrite was evicted": {evicted, false},
		"evicted and deleted":     {append(slices.Clone(evicted), deleteKey(secretKey), other), false},
		"never encrypted":         {[]*pb.Command{plain, put(secretKey, "other"), put(secretKey+"2", cipherText), other}, true},
		"decrypted again":         {[]*pb.Command{encrypt, plain, put(secretKey, "other"), other}, true},
		"not of Kubernetes":       {[]*pb.Command{put("registry/a", "hunter2"), put("registry/a", cipherText), other}, true},
	} {
		v := (&versioned{New(), t, newest}).must(c.before...)
		if !v.holds("hunter2") {
			t.Fatalf("%s: the plain text is gone before the compaction", name)
		}
		replica := &versioned{restored(t, v.State), t, newest}
		if got := v.compactAsEtcd().holds("hunter2"); got != c.kept {
			t.Errorf("%s: a backup has the plain text: %t, want %t", name, got, c.kept)
		}
		if a, b := replica.compactAsEtcd().Summary(), restored(t, v.State).Summary(); a != v.Summary() || b != a {
			t.Errorf("%s: a replica has %+v and a snapshot %+v, want %+v", name, a, b, v.Summary())
		}
		if v.Purged() != 0 || slices.Max(v.journal.lost[:]) != 0 {
			t.Errorf("%s: the compaction has purged, or has cast doubt on other keys", name)
		}
	}
}

func journalBytes(n uint64) *pb.Command { return command.Configure(&pb.Settings{JournalBytes: &n}) }

func TestCompactionKeepsWhatIsEncryptedLater(t *testing.T) {
	v := (&versioned{New(), t, newest}).must(put(secretKey, "hunter2"), put(secretKey, "hunter3"), put(secretKey, cipherText), command.CompactAsEtcd(1))
	if got := allChanges(v.State, Range{}, 0); len(got) != 3 || v.Oldest() != 1 {
		t.Errorf("the history begins at %d, and has %+v; want 1 and three changes", v.Oldest(), got)
	}
}

func TestCompactionKeepsEncryptedVersions(t *testing.T) {
	v := (&versioned{New(), t, newest}).must(put(secretKey, "hunter2"), put(secretKey, cipherText+"1"), put(secretKey, cipherText+"2"), put("a", ""))
	if !v.compactAsEtcd().holds(cipherText + "1") {
		t.Error("the first encrypted version is gone")
	}
}

func TestOnlyARewriteIsCompactedFurther(t *testing.T) {
	for name, last := range map[string]*pb.Command{
		"a new secret":        put(secretKey+"2", cipherText),
		"an encrypted secret": put(secretKey, cipherText),
		"a plain object":      put("/registry/pods/a", "2"),
		"another key":         put("a", cipherText),
	} {
		v := (&versioned{New(), t, newest}).must(put(secretKey, "hunter2"), put(secretKey, cipherText), put("/registry/pods/a", "1"), put("a", "1"), last)
		if got := v.compactAsEtcd().Oldest(); got != 4 {
			t.Errorf("%s: the history begins at %d, want 4", name, got)
		}
	}
}

func TestDroppedVersionIsUnknownAndNotAbsent(t *testing.T) {
	const pod = "/registry/pods/a"
	v := (&versioned{New(), t, newest}).must(put(pod, "1"), put(secretKey, "hunter2"), deleteKey(secretKey), deleteKey(pod), put(secretKey, cipherText), put("a", ""))
	v.State = restored(t, v.compactAsEtcd().State)
	page, err := v.Diff(DiffQuery{Range: Prefix(kubernetes.Prefix), Then: 2, Past: true})
	if err != nil || page.Incomplete || len(page.Items) != 2 || page.Items[0].Then == nil || !page.Items[1].Unknown {
		t.Errorf("got %+v, %v, want the pod, and an unknown secret", page, err)
	}
	if got := allChanges(v.State, Single(secretKey), 0); len(got) != 1 || got[0].After.Value.String() != cipherText {
		t.Errorf("the secret has the changes %+v, want only the encrypted version", got)
	}
	if got := v.try(command.Purge([]byte(secretKey), nil)).Deleted; got != 0 {
		t.Errorf("a purge finds %d versions, want 0", got)
	}
}

func TestNextCompactionDropsWhatAnOlderVersionOrARestoreHasLeft(t *testing.T) {
	v := (&versioned{New(), t, version12}).must(put(secretKey, "hunter2"), put(secretKey, cipherText))
	restore := restoration(7, snapshotOf(t, v.State), 1<<20, false)
	if v.compactAsEtcd().upgrade().must(put("a", "")).compactAsEtcd().holds("hunter2") {
		t.Error("after the upgrade, a backup has the plain text")
	}
	if v.must(restore...).compactAsEtcd().holds("hunter2") {
		t.Error("after the restore, a backup has the plain text")
	}
}

func TestCompactedRewriteCanBeWatched(t *testing.T) {
	encrypt, putA, deleteB := command.Put([]byte(secretKey), []byte(cipherText)), command.Put([]byte("a"), []byte("1")), command.Delete([]byte("b"))
	many := []*pb.Mutation{encrypt}
	for i := range maxRewrite {
		many = append(many, command.Put(fmt.Append(nil, i), nil))
	}
	for name, c := range map[string]struct {
		changes []*pb.Mutation
		keys    Range
		want    []string // nil for an error
	}{
		"one change":          {[]*pb.Mutation{encrypt}, Range{}, []string{secretKey + "=" + cipherText, "z="}},
		"several":             {[]*pb.Mutation{deleteB, encrypt, putA}, Range{}, []string{"b deleted", secretKey + "=" + cipherText, "a=1", "z="}},
		"some of them":        {[]*pb.Mutation{deleteB, encrypt, putA}, Range{From: "a"}, []string{"b deleted", "a=1", "z="}},
		"none of them":        {[]*pb.Mutation{deleteB, encrypt, putA}, Range{From: "c"}, []string{"z="}},
		"a key changed twice": {[]*pb.Mutation{putA, encrypt, command.Delete([]byte("a"))}, Range{}, nil},
		"too many":            {many, Range{}, nil},
	} {
		t.Run(name, func(t *testing.T) {
			v := (&versioned{New(), t, newest}).must(put("b", ""), put(secretKey, "hunter2"), command.Write(c.changes...)).compactAsEtcd().must(put("z", ""))
			if v.holds("hunter2") {
				t.Error("a backup has the plain text")
			}
			for _, s := range []*State{v.State, restored(t, v.State)} {
				for _, limit := range []int{0, 1} {
					if got := eventsAfter(t, s, c.keys, 2, limit); !slices.Equal(got, c.want) {
						t.Errorf("limit %d: got %q, want %q", limit, got, c.want)
					}
				}
			}
			v.must(put("a", ""), command.Compact(4))
			if events, _, err := v.Events(Range{}, Position{Revision: 3}, 0); err == nil {
				t.Errorf("after the next compaction: got %+v, want an error", events)
			}
		})
	}
}

// eventsAfter describes all events after a revision, which must have no previous versions. It returns nil after an error.
func eventsAfter(t *testing.T, s *State, r Range, revision uint64, limit int) (all []string) {
	t.Helper()
	for at := (Position{Revision: revision}); at != (Position{Revision: s.Revision()}); {
		events, next, err := s.Events(r, at, limit)
		if err != nil {
			return nil
		}
		for _, e := range events {
			if !e.old.empty() {
				t.Errorf("the event of %s has its previous version", e.Key)
			}
			if e.Deleted {
				all = append(all, e.Key+" deleted")
			} else {
				all = append(all, e.Key+"="+e.Value.String())
			}
		}
		at = next
	}
	return all
}
