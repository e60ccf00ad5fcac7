package archive

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"maps"
	"path"
	"slices"
	"strings"
	"time"

	"filippo.io/age"

	"github.com/forkbikash/keyval/client/api"
)

// A Store holds objects, whose names are paths with slashes. Its methods are called concurrently, and
// must fail rather than hang.
type Store interface {
	// Put stores an object atomically and durably. A name is repeated only with the same contents.
	Put(ctx context.Context, name string, r io.Reader, size int64) error
	// Get opens an object.
	Get(ctx context.Context, name string) (io.ReadCloser, error)
	// List visits the objects whose names have a prefix, in any order. If an interrupted Put can leave data
	// behind, it is listed as the object's name, a tilde, and any suffix.
	List(ctx context.Context, prefix string, visit func(name string)) error
	// Delete removes an object, if it exists.
	Delete(ctx context.Context, name string) error
}

// An Archive is the contents of a store at the time of [Open].
type Archive struct {
	store      Store
	identities []age.Identity
	opened     time.Time
	folders    map[string]*folder     // by cluster and id
	unfinished map[string]*object     // what interrupted uploads have left, by name
	unlisted   map[*folder]error      // folders that may only seem empty
	reported   map[string]api.Archive // by cluster
	timelines  []*timeline
	spans      []*span     // of all timelines, in the order in which they end
	compared   *comparison // nil before Compare
}

// Open lists an archive. The identities are needed only to read encrypted objects.
func Open(ctx context.Context, store Store, identities ...age.Identity) (*Archive, error) {
	a := &Archive{
		store: store, identities: identities, opened: time.Now(),
		folders: map[string]*folder{}, unfinished: map[string]*object{}, unlisted: map[*folder]error{}, reported: map[string]api.Archive{},
	}
	if err := a.list(ctx); err != nil {
		return nil, fmt.Errorf("cannot list the archive: %w", err)
	}
	a.findTimelines()
	return a, nil
}

// add records an object or a note, and ignores other names.
func (a *Archive) add(name string) {
	f := parseFolder(path.Dir(name))
	if f == nil {
		return
	}
	key := f.key()
	f = cmp.Or(a.folders[key], f)
	if n, ok := parseNote(path.Base(name)); ok {
		a.folders[key], f.notes = f, append(f.notes, n)
		return
	}
	file, _, unfinished := strings.Cut(path.Base(name), "~")
	switch o := parseObject(f, file); {
	case o == nil:
	case unfinished:
		a.unfinished[name] = o
	default:
		a.folders[key], f.objects = f, append(f.objects, o)
	}
}

func (a *Archive) parent(f *folder) *folder { return a.folders[f.cluster+"/"+f.parent] }

func (a *Archive) foldersOf(cluster string) []*folder {
	return filter(slices.Collect(maps.Values(a.folders)), func(f *folder) bool { return f.cluster == cluster })
}

// A timeline is one history of a cluster: a folder and its ancestors.
type timeline struct {
	cluster string
	folders []*folder // newest first
	objects []*object // in the order of the log
	others  []*object // the first base of each span of the other clusters
}

func (t *timeline) id() string { return t.folders[0].run() }

// inLogOrder puts a base after the segment that has its index, and before the empty ones there.
func inLogOrder(a, b *object) int {
	return cmp.Or(cmp.Compare(a.after, b.after), cmp.Compare(a.last, b.last), cmp.Compare(a.until, b.until))
}

// findTimelines makes a timeline of each folder that no other continues from its end.
func (a *Archive) findTimelines() {
	continued := map[*folder]bool{}
	for _, f := range a.folders {
		if len(f.objects) == 0 {
			continue
		}
		if p := a.parent(f); p != nil && !slices.ContainsFunc(p.objects, func(o *object) bool { return o.last > f.fork }) {
			continued[p] = true
		}
	}
	for _, key := range slices.Sorted(maps.Keys(a.folders)) {
		if f := a.folders[key]; !continued[f] && len(f.objects) > 0 {
			t := a.timelineOf(f)
			a.timelines, a.spans = append(a.timelines, t), append(a.spans, t.split()...)
		}
	}
	for _, t := range a.timelines {
		for _, s := range a.spans {
			if s.timeline.cluster != t.cluster && len(s.bases) > 0 {
				t.others = append(t.others, s.bases[0])
			}
		}
	}
	a.markLacked()
	markAhead(a.spans)
	slices.SortStableFunc(a.spans, func(a, b *span) int { return cmp.Or(cmp.Compare(a.until, b.until), cmp.Compare(a.last, b.last)) })
}

func (a *Archive) timelineOf(f *folder) *timeline {
	t, seen := &timeline{cluster: f.cluster}, map[*folder]bool{}
	for limit := ^uint64(0); f != nil && len(f.objects) > 0 && !seen[f]; f = a.parent(f) {
		seen[f] = true
		for _, o := range f.objects {
			if o.last <= limit {
				t.objects = append(t.objects, o)
			}
		}
		t.folders, limit = append(t.folders, f), min(limit, f.fork)
	}
	slices.SortFunc(t.objects, inLogOrder)
	return t
}

// A span is a part of a timeline in which no entry is missing. It can be restored from its first base on.
type span struct {
	timeline        *timeline
	objects         []*object // in the order of the log
	bases, segments []*object // likewise
	eras            []*era    // from the first base on
	after, last     uint64
	revision, until int64       // at last
	ahead           periods     // what a wrong clock showed at its end, after until
	lackedBy        []*timeline // whose archivers found that their cluster's log lacks its end
	compared        bool        // an archiver has noted that, even if without proof
}

func (t *timeline) split() (spans []*span) {
	var s *span
	for _, o := range t.objects {
		if s == nil || o.after > s.last {
			s = &span{timeline: t, after: o.after}
			spans = append(spans, s)
		}
		if s.objects = append(s.objects, o); o.base {
			s.bases = append(s.bases, o)
		} else {
			s.segments = append(s.segments, o)
		}
		switch {
		case o.last > s.last:
			s.last, s.revision, s.until = o.last, o.revision, o.until
		case o.last == s.last:
			s.revision, s.until = max(s.revision, o.revision), max(s.until, o.until)
		}
	}
	for _, s := range spans {
		if len(s.bases) > 0 {
			s.eras = findEras(s.objects, s.bases[0])
		}
		s.trimAhead()
	}
	return spans
}

// lastRevision returns the newest revision that is known without a replay.
func (s *span) lastRevision() (revision int64) {
	for _, o := range s.objects {
		revision = max(revision, o.revision)
	}
	return revision
}

// A Range is a period in which every moment can be restored. Times that the cluster's clock showed twice
// divide a range into several, which have the same indexes and revisions.
type Range struct {
	Cluster       string    `json:"cluster_id"`
	Timeline      string    `json:"timeline"`
	From          time.Time `json:"from"`
	To            time.Time `json:"to"`
	FirstIndex    uint64    `json:"first_index"`
	LastIndex     uint64    `json:"last_index"`
	FirstRevision uint64    `json:"first_revision"`
	// LastRevision is the newest revision that is known without a replay.
	LastRevision uint64 `json:"last_revision"`
}

// Ranges returns what can be restored, judging by the objects' names. The newest range comes last.
func (a *Archive) Ranges() []Range { return rangesOf(a.spans) }

func rangesOf(spans []*span) (all []Range) {
	for _, s := range spans {
		if len(s.bases) == 0 {
			continue
		}
		base, times := s.bases[0], s.restorable()
		if len(times) == 0 { // its revisions can still be restored
			times = periods{{s.until, s.until}}
		}
		for _, p := range times {
			all = append(all, Range{
				Cluster: s.timeline.cluster, Timeline: s.timeline.id(), From: time.UnixMilli(p.from), To: time.UnixMilli(p.to),
				FirstIndex: base.last, LastIndex: s.last, FirstRevision: uint64(base.revision), LastRevision: uint64(s.lastRevision()),
			})
		}
	}
	return all
}

// spansOf returns the spans of a cluster or a timeline, or all for an empty id. A timeline gets a new id
// with each run, and keeps the earlier ones.
func (a *Archive) spansOf(id string) []*span {
	if exact := filter(a.spans, func(s *span) bool { return s.timeline.id() == id }); exact != nil {
		return exact
	}
	matches := map[*timeline]bool{}
	for _, t := range a.timelines {
		matches[t] = id == "" || t.cluster == id || slices.ContainsFunc(t.folders, func(f *folder) bool { return f.id == id || f.run() == id })
	}
	return filter(a.spans, func(s *span) bool { return matches[s.timeline] })
}

func filter[T any](all []T, keep func(T) bool) (kept []T) {
	for _, v := range all {
		if keep(v) {
			kept = append(kept, v)
		}
	}
	return kept
}
