package archive

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"
)

// A versionedStore is a Store in which a deletion may leave a delete marker. Some servers count markers as
// keys, and silently skip the rest of a folder after a page of them.
type versionedStore interface {
	// ListFolder returns the objects in a folder, and its subfolders with a final slash. Those may hold only
	// markers. It may omit what follows a full page of markers.
	ListFolder(ctx context.Context, folder string) ([]string, error)
	// ListVersions finds the objects in a folder among all their versions. It is slow, and may be forbidden.
	ListVersions(ctx context.Context, folder string) ([]string, error)
}

// parallelRequests is how many folders are listed, or objects deleted, at once.
const parallelRequests = 8

func (a *Archive) list(ctx context.Context) error {
	store, ok := a.store.(versionedStore)
	if !ok {
		return a.store.List(ctx, "", a.add)
	}
	clusters, err := a.subfolders(ctx, store, "")
	for _, cluster := range clusters {
		if err == nil {
			err = a.listCluster(ctx, store, cluster)
		}
	}
	for f, cause := range a.unlisted {
		if err == nil && len(a.folders) == 0 {
			err = fmt.Errorf("it seems empty, but delete markers in %s may hide objects, and its versions cannot be listed: %w", f.name(), cause)
		}
	}
	return cmp.Or(err, ctx.Err())
}

// subfolders also adds the objects of a server that ignores delimiters.
func (a *Archive) subfolders(ctx context.Context, store versionedStore, parent string) (folders []string, err error) {
	names, err := store.ListFolder(ctx, parent)
	for _, name := range names {
		if strings.HasSuffix(name, "/") {
			folders = append(folders, name)
		} else {
			a.add(name)
		}
	}
	return folders, err
}

func (a *Archive) listCluster(ctx context.Context, store versionedStore, cluster string) error {
	names, err := a.subfolders(ctx, store, cluster)
	if err != nil {
		return err
	}
	var folders []*folder
	for _, name := range slices.Sorted(slices.Values(names)) {
		if f := parseFolder(strings.TrimSuffix(name, "/")); f != nil {
			folders = append(folders, f)
		}
	}
	contents := make([][]string, len(folders))
	listing, failed := errgroup.WithContext(ctx)
	listing.SetLimit(parallelRequests)
	for i, f := range folders {
		listing.Go(func() (err error) {
			contents[i], err = store.ListFolder(failed, f.name()+"/")
			return err
		})
	}
	if err := listing.Wait(); err != nil {
		return err
	}
	// Only earlier releases leave many markers before an object: in their own folders, or behind notes.
	pruned := false // this release has pruned a later folder
	for i, f := range slices.Backward(folders) {
		found := contents[i]
		pruned = pruned || len(found) == 0 && !f.isWholeRun()
		hasObjects := slices.ContainsFunc(found, func(name string) bool { return !strings.HasPrefix(name, f.name()+"/"+notePrefix) })
		if mayHide := f.isWholeRun() || !hasObjects; mayHide && (len(found) > 0 || !pruned) {
			hidden, err := store.ListVersions(ctx, f.name()+"/")
			if found = append(found, hidden...); err != nil && !hasObjects {
				a.unlisted[f] = err
			}
		}
		slices.Sort(found)
		for _, name := range slices.Compact(found) {
			a.add(name)
		}
	}
	return nil
}

// checkNewest fails if the archive may have, or has had, a state that is newer than the end of a span.
func (a *Archive) checkNewest(s *span, timeline string) error {
	if timeline != "" && timeline != s.timeline.cluster {
		return nil
	}
	for f, err := range a.unlisted {
		if f.id > s.timeline.folders[0].id && (timeline == "" || f.cluster == timeline) {
			return fmt.Errorf("delete markers in %s may hide a newer state: try again, allow the listing of versions, or choose an earlier time: %w", f.name(), err)
		}
	}
	if a.lost(s.timeline.cluster).end() > s.until {
		return fmt.Errorf("the newest restore points, after %s, are missing: try again, or choose an earlier time", formatTime(time.UnixMilli(s.until)))
	}
	return nil
}
