package objectstore

// This file lists buckets with versioning. SeaweedFS 4.18 reads one page of entries from each folder, drops
// the delete markers among them, and takes a short page for the end of the folder.

import (
	"context"
	"slices"
	"strings"

	"github.com/minio/minio-go/v7"
)

// ListFolder returns the objects in a folder, and its subfolders with a final slash. After the last object,
// it asks whether more follow.
func (b *bucket) ListFolder(ctx context.Context, folder string) (all []string, err error) {
	o := minio.ListObjectsOptions{Prefix: b.prefix + folder}
	for {
		names, err := b.names(ctx, o, func(found minio.ObjectInfo) bool { return found.Key > max(o.Prefix, o.StartAfter) })
		if all = append(all, names...); err != nil || len(names) == 0 {
			return all, err
		}
		if o.StartAfter = b.prefix + slices.Max(names); strings.Contains(strings.TrimPrefix(o.StartAfter, o.Prefix), "/") {
			return all, nil
		}
	}
}

// ListVersions finds the objects in a folder among all their versions.
func (b *bucket) ListVersions(ctx context.Context, folder string) ([]string, error) {
	o := minio.ListObjectsOptions{Prefix: b.prefix + folder, Recursive: true, WithVersions: true}
	return b.names(ctx, o, func(found minio.ObjectInfo) bool { return found.IsLatest && !found.IsDeleteMarker })
}

func (b *bucket) names(ctx context.Context, o minio.ListObjectsOptions, keep func(minio.ObjectInfo) bool) (names []string, err error) {
	err = b.listWith(ctx, o, func(found minio.ObjectInfo) {
		if keep(found) {
			names = append(names, strings.TrimPrefix(found.Key, b.prefix))
		}
	})
	return names, err
}
