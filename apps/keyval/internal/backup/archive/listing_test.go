package archive

import (
	"context"
	"io"
	"path"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// versionedBucket skips the rest of a folder after markersPerPage delete markers in a row.
type versionedBucket struct {
	*memoryStore
	markers    sync.Map
	noVersions atomic.Bool  // listing them is forbidden
	quota      atomic.Int64 // in objects; 0 for none
}

const markersPerPage = 3

func (b *versionedBucket) Put(ctx context.Context, name string, r io.Reader, size int64) error {
	if quota := b.quota.Load(); quota > 0 && int64(len(b.clone().objects)) >= quota {
		return ErrFull
	}
	return b.memoryStore.Put(ctx, name, r, size)
}

func (b *versionedBucket) Delete(ctx context.Context, name string) error {
	b.markers.Store(name, true)
	return b.memoryStore.Delete(ctx, name)
}

func (b *versionedBucket) ListFolder(_ context.Context, folder string) (listed []string, _ error) {
	live := b.below(folder)
	all := slices.Clone(live)
	for name := range b.markers.Range {
		if strings.HasPrefix(name.(string), folder) {
			all = append(all, name.(string))
		}
	}
	slices.Sort(all)
	markers := 0
	for _, name := range all {
		if sub, _, ok := strings.Cut(name[len(folder):], "/"); ok {
			listed = append(listed, folder+sub+"/")
		} else if slices.Contains(live, name) {
			listed, markers = append(listed, name), 0
		} else if markers++; markers == markersPerPage {
			break
		}
	}
	return slices.Compact(listed), nil
}

func (b *versionedBucket) ListVersions(_ context.Context, folder string) ([]string, error) {
	if b.noVersions.Load() {
		return nil, errStore
	}
	return b.below(folder), nil
}

func (b *versionedBucket) below(folder string) (names []string) {
	must(0, b.List(b.t.Context(), folder, func(name string) { names = append(names, name) }))
	return names
}

func TestPruningDeletesWholeFolders(t *testing.T) {
	simulate(t, func(t *testing.T, c *fakeCluster, s *memoryStore) {
		b := &versionedBucket{memoryStore: s}
		b.noVersions.Store(true)
		must(0, fourBases(t, c, b, Options{})())
		id := s.open().Ranges()[0].Timeline
		must(0, must(Open(t.Context(), b)).PlanPruning("ONE", time.Now()).Apply(t.Context()))
		wantState(t, must(Open(t.Context(), b)), Target{Timeline: id}, c, len(c.log))
		if left := s.names(""); path.Dir(left[0]) != path.Dir(left[len(left)-1]) {
			t.Errorf("got %q, want one folder", left)
		}
	})
}

func TestFindsObjectsBehindDeleteMarkers(t *testing.T) {
	simulate(t, func(t *testing.T, c *fakeCluster, s *memoryStore) {
		archiveWrites(t, c, s, Options{}, 2)
		c.write(2, time.Second)
		c.first = uint64(len(c.log))
		must(0, fourBases(t, c, s, Options{})())
		s.flatten()
		b, newest := &versionedBucket{memoryStore: s}, s.open().spans[1]
		for _, o := range filter(newest.objects, func(o *object) bool { return o.last < newest.bases[2].last }) {
			must(0, b.Delete(t.Context(), o.name()))
		}
		wantState(t, must(Open(t.Context(), b)), Target{}, c, len(c.log))
		b.noVersions.Store(true)
		wantRefusal(t, must(Open(t.Context(), b)), Target{}, "may hide a newer state")
		wantState(t, must(Open(t.Context(), b)), Target{Time: c.times[1]}, c, 2)
		s.remove(matching(s.open().spans[0].timeline.id()))
		_, err := Open(t.Context(), b)
		wantError(t, err, "seems empty")
	})
}
