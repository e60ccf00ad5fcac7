package backups

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/url"
	"os"
	"path/filepath"
	"strings"

	"github.com/forkbikash/keyval/apps/keyval/internal/cli/replace"
	"github.com/forkbikash/keyval/apps/keyval/internal/cli/session"
	"github.com/forkbikash/keyval/core/fsm"
)

// Two of the reasons to keep a file.
const (
	unidentified = "it is encrypted, and does not tell what it holds" // it has no label, and the keys do not decrypt it
	notBackup    = "it is not a backup"
)

// reasonToKeep says why a file may have data that the backup next lacks, or returns "" if next can replace it.
func reasonToKeep(ctx context.Context, s *session.Session, file string, next fsm.Description, keys *replace.AgeOptions) string {
	old, err := readStored(ctx, s, file, keys.WithoutPrompt())
	switch {
	case err == nil, errors.Is(err, errNoCluster):
		return compareBackups(old.Description, next, ", with "+session.KeyCount(old.Keys))
	case errors.Is(err, fs.ErrNotExist):
		return ""
	case errors.Is(err, fsm.ErrSnapshotVersion):
		return "a newer release wrote it"
	}
	var start []byte
	if !errors.As(err, new(*fs.PathError)) {
		start, err = readStart(file)
	}
	switch label, labeled := replace.ReadLabel(bytes.NewReader(start)); {
	case err != nil:
		return fmt.Sprintf("it cannot be read (%v)", session.WithoutPath(err))
	case labeled:
		return compareBackups(label, next, "")
	case replace.IsEncrypted(start):
		return unidentified
	case len(start) == 0, fsm.BeginsSnapshot(start): // it is damaged
		return ""
	}
	return notBackup
}

// readStart returns enough of a file for any header.
func readStart(file string) ([]byte, error) {
	f, err := os.Open(file)
	if err != nil {
		return nil, err
	}
	defer f.Close() //nolint:errcheck // read-only
	return io.ReadAll(io.LimitReader(f, 1<<20))
}

// compareBackups is [reasonToKeep] for a backup that is known. contents describes it further.
func compareBackups(old, next fsm.Description, contents string) string {
	switch {
	case old.ClusterID != next.ClusterID:
		return fmt.Sprintf("it is a backup of another cluster, %s%s", session.ClusterName(old.ClusterID, old.Members), contents)
	case old.Index > next.Index || old.Revision > next.Revision: // after a rollback of the disks, one may catch up before the other
		return fmt.Sprintf("it is ahead of the new backup%s at revision %d", contents, old.Revision)
	}
	return ""
}

// nameBeside returns the name for the backup next if file must be kept. The name depends on the cluster and not
// on the time, so that a nightly job does not fill the disk.
func nameBeside(ctx context.Context, s *session.Session, file string, next fsm.Description, keys *replace.AgeOptions) string {
	return freeName(file, url.QueryEscape(next.ClusterID), func(name string) bool { return reasonToKeep(ctx, s, name, next, keys) == "" })
}

// renameAside gives file a new name in its directory, and returns that.
func renameAside(file string) (string, error) {
	name := freeName(file, "earlier", func(string) bool { return false })
	return name, os.Rename(file, name)
}

// freeName adds a suffix to the name of a file, and a number unless the result is unused or replaceable.
func freeName(file, suffix string, replaceable func(name string) bool) string {
	ext := filepath.Ext(file)
	stem := strings.TrimSuffix(file, ext) + "-" + suffix
	for n, name := 2, stem+ext; ; n, name = n+1, fmt.Sprint(stem, "-", n, ext) {
		if _, err := os.Lstat(name); err != nil || replaceable(name) {
			return name
		}
	}
}
