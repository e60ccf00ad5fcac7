package backups

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/url"
	"os"
	"path/filepath"
	"strings"

	"github.com/forkbikash/keyval/apps/keyval/internal/cli/replace"
	"github.com/forkbikash/keyval/apps/keyval/internal/cli/session"
	"github.com/forkbikash/keyval/core/fsm"
)

// reasonToKeep says why a file may have data that the backup next lacks, or returns "" if next can replace it.
func reasonToKeep(ctx context.Context, s *session.Session, file string, next fsm.Description, keys *replace.AgeOptions) string {
	old, err := readStored(ctx, s, file, keys.WithoutPrompt())
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return ""
	case errors.Is(err, fsm.ErrSnapshotVersion):
		return "a newer release wrote it"
	case errors.As(err, new(*fs.PathError)):
		return fmt.Sprintf("it cannot be read (%v)", session.WithoutPath(err))
	case err != nil && !errors.Is(err, errNoCluster): // it is no backup, is damaged, or has another key
		return ""
	case old.ClusterID != next.ClusterID:
		return fmt.Sprintf("it is a backup of another cluster, %s, with %s", session.ClusterName(old.ClusterID, old.Members), session.KeyCount(old.Keys))
	case old.Index > next.Index || old.Revision > next.Revision: // after a rollback of the disks, one may catch up before the other
		return fmt.Sprintf("it is ahead of the new backup, with %s at revision %d", session.KeyCount(old.Keys), old.Revision)
	}
	return ""
}

// nameBeside returns the name for the backup next if file must be kept. The name depends on the cluster and not
// on the time, so that a nightly job does not fill the disk.
func nameBeside(ctx context.Context, s *session.Session, file string, next fsm.Description, keys *replace.AgeOptions) string {
	taken := func(name string) bool {
		_, err := os.Lstat(name)
		return err == nil && reasonToKeep(ctx, s, name, next, keys) != ""
	}
	ext := filepath.Ext(file)
	stem := strings.TrimSuffix(file, ext) + "-" + url.QueryEscape(next.ClusterID)
	name := stem + ext
	for n := 2; taken(name); n++ {
		name = fmt.Sprint(stem, "-", n, ext)
	}
	return name
}
