package datadir

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/forkbikash/keyval/apps/keyval/internal/base/shellword"
	"github.com/forkbikash/keyval/apps/keyval/internal/disk/files"
)

// A migration makes a complete copy of the log in a new directory, and then points the marker at
// it. Renaming the marker is the only change that the node can see, and the marker names a complete
// log both before and after. migration.json describes the copy in progress so that the migration
// can resume; a node that starts in the meantime ignores it.

const (
	migrationName   = "migration.json"
	migrationFormat = 1
)

// A Migration is a copy of the log that is in progress.
type Migration struct {
	LogStore string // the name of its log store
	Arg      string // the log store's argument
	Resumed  bool   // part of the copy may already exist

	from Marker // the node, and the log that is copied
	dir  string // name of the copy's directory in DIR
}

type migrationFile struct {
	Format      int    `json:"format"`
	Incarnation string `json:"incarnation"`
	From        string `json:"from"` // name of the directory that is copied
	FromStore   string `json:"from_store"`
	To          string `json:"to"`
	ToStore     string `json:"to_store"`
	ToArg       string `json:"to_arg"`
}

// BeginMigration starts a copy of the log for the given log store and argument, or resumes a
// matching one. An unfinished copy that does not match is removed.
func (d *Dir) BeginMigration(logStore, arg string) (Migration, error) {
	if d.readOnly {
		return Migration{}, ErrReadOnly
	}
	m := Migration{LogStore: logStore, Arg: arg, from: d.Marker()}
	known, there, err := d.readMigration()
	if err != nil {
		return Migration{}, err
	}
	m.dir = known.To
	if there && known == m.file() {
		m.Resumed = true
		return m, d.makeDir(m.dir)
	}
	if there {
		if err := d.endMigration(known); err != nil {
			return Migration{}, err
		}
	}
	if m.dir, err = d.newLogDir(); err != nil {
		return Migration{}, err
	}
	b, err := json.MarshalIndent(m.file(), "", "  ")
	if err != nil {
		return Migration{}, err
	}
	if err := files.WriteFile(d.file(migrationName), append(b, '\n')); err != nil {
		return Migration{}, d.explain("cannot write to", err)
	}
	return m, d.makeDir(m.dir)
}

func (m Migration) file() migrationFile {
	return migrationFile{
		Format: migrationFormat, Incarnation: fmt.Sprintf("%016x", m.from.Incarnation),
		From: m.from.logDir(), FromStore: m.from.LogStore,
		To: m.dir, ToStore: m.LogStore, ToArg: m.Arg,
	}
}

// MigrationDir returns the copy's directory. It exists.
func (d *Dir) MigrationDir(m Migration) string { return d.file(m.dir) }

// Switch makes the copy the node's log. The copy's store must be closed. The old log stays until
// [Dir.Prune]. If a process was killed while copying, data that was read back may not be on disk
// yet, so Switch first syncs the copy, whatever the store guarantees.
func (d *Dir) Switch(m Migration) error {
	if err := syncTree(d.file(m.dir)); err != nil {
		return d.explain("cannot sync the copy in", err)
	}
	err := d.change(func(to *Marker) error {
		if *to != m.from {
			return fmt.Errorf("%s changed while its log was copied: start again", d.path)
		}
		to.LogStore, to.LogDir = m.LogStore, m.dir
		return nil
	})
	if err != nil {
		return err
	}
	return d.forget()
}

// Unfinished returns the target log store of an unfinished migration, and whether there is one.
func (d *Dir) Unfinished() (logStore string, there bool, err error) {
	known, there, err := d.readMigration()
	if err != nil || !there || known.To == d.Marker().logDir() {
		return "", false, err
	}
	return known.ToStore, true, nil
}

// OldLogs returns the log directories that the marker does not name: the sources of finished
// migrations and the targets of unfinished ones.
func (d *Dir) OldLogs() ([]string, error) {
	names, err := d.logDirs()
	if err != nil {
		return nil, err
	}
	names = slices.DeleteFunc(names, func(name string) bool { return name == d.Marker().logDir() })
	for i, name := range names {
		names[i] = d.file(name)
	}
	return names, nil
}

// Prune removes what OldLogs returns, and abandons an unfinished migration. It does not follow
// links, because a copy of the data directory may point to the same files.
func (d *Dir) Prune() error {
	if d.readOnly {
		return ErrReadOnly
	}
	if err := d.forget(); err != nil {
		return err
	}
	old, err := d.OldLogs()
	if err != nil {
		return err
	}
	for _, dir := range old {
		if err := d.checkUnused(dir); err != nil {
			return err
		}
		if err := removeLog(dir); err != nil {
			return d.explain("cannot remove an old log of", err)
		}
	}
	return files.SyncDir(d.path)
}

// RemoveShadow removes the files that a shadow log store has left. Like Prune, it does not follow a
// link.
func (d *Dir) RemoveShadow() error {
	dir := d.ShadowDir()
	switch info, err := os.Lstat(dir); {
	case errors.Is(err, fs.ErrNotExist):
		return nil
	case err != nil || !info.IsDir():
		return err
	}
	if err := d.checkUnused(dir); err != nil {
		return err
	}
	return files.Empty(dir)
}

// checkUnused returns an error if the log or the snapshots are links into dir.
func (d *Dir) checkUnused(dir string) error {
	info, err := os.Lstat(dir)
	if err != nil {
		return err
	}
	for _, used := range []string{d.LogDir(), d.SnapshotsDir()} {
		path, err := filepath.EvalSymlinks(used)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		for below := ""; err == nil && path != below; below, path = path, filepath.Dir(path) {
			if above, err := os.Stat(path); err == nil && os.SameFile(above, info) {
				return fmt.Errorf("cannot remove %s, because %s is a link into it: stop the node and move the link's target elsewhere", dir, used)
			}
		}
	}
	return nil
}

// removeLog removes a log. Only the directory may remain, if it is a mount point.
func removeLog(dir string) error {
	if info, err := os.Lstat(dir); err != nil || !info.IsDir() {
		return errors.Join(err, os.Remove(dir))
	}
	if err := files.Empty(dir); err != nil {
		return err
	}
	_ = os.RemoveAll(dir)
	return nil
}

func (d *Dir) readMigration() (f migrationFile, there bool, err error) {
	name := d.file(migrationName)
	b, err := os.ReadFile(name)
	if errors.Is(err, fs.ErrNotExist) {
		return f, false, nil
	}
	if err != nil {
		return f, false, d.explain("cannot read", err)
	}
	dec := json.NewDecoder(bytes.NewReader(b))
	if err := dec.Decode(&f); err != nil {
		return f, false, fmt.Errorf("%s cannot be read: remove it with keyval log migrate -prune %s: %w", name, shellword.Quote(d.path), err)
	}
	if f.Format != migrationFormat || !copyDirName().MatchString(f.To) {
		return f, false, fmt.Errorf("%s has format %d, but this program supports %d: upgrade it, or remove the copy with keyval log migrate -prune %s",
			name, f.Format, migrationFormat, shellword.Quote(d.path))
	}
	return f, true, nil
}

// AbortMigration removes a copy that has not become the node's log.
func (d *Dir) AbortMigration(m Migration) error {
	if d.readOnly {
		return ErrReadOnly
	}
	return d.endMigration(m.file())
}

// Restart discards a partial copy and starts a new one.
func (d *Dir) Restart(m Migration) (Migration, error) {
	if err := d.AbortMigration(m); err != nil {
		return Migration{}, err
	}
	return d.BeginMigration(m.LogStore, m.Arg)
}

// endMigration discards a copy, unless it has become the node's log.
func (d *Dir) endMigration(f migrationFile) error {
	if f.To != d.Marker().logDir() {
		if err := os.RemoveAll(d.file(f.To)); err != nil {
			return d.explain("cannot remove an unfinished copy in", err)
		}
	}
	return d.forget()
}

func (d *Dir) forget() error {
	_ = os.Remove(d.file(migrationName + tempSuffix)) // left by a killed process; never read
	err := os.Remove(d.file(migrationName))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err == nil {
		err = files.SyncDir(d.path)
	}
	if err != nil {
		return d.explain("cannot clean up", err)
	}
	return nil
}

// newLogDir returns a name with a higher number than any existing log, so that an old log is never
// mistaken for the copy.
func (d *Dir) newLogDir() (string, error) {
	names, err := d.logDirs()
	if err != nil {
		return "", err
	}
	highest := 1
	for _, name := range append(names, d.Marker().logDir()) {
		if n, err := strconv.Atoi(strings.TrimPrefix(name, logName+".")); err == nil {
			highest = max(highest, n)
		}
	}
	return fmt.Sprintf("%s.%d", logName, highest+1), nil
}

func (d *Dir) logDirs() (names []string, err error) {
	entries, err := os.ReadDir(d.path)
	if err != nil {
		return nil, d.explain("cannot read", err)
	}
	for _, e := range entries {
		if e.Name() == logName || copyDirName().MatchString(e.Name()) {
			names = append(names, e.Name())
		}
	}
	return names, nil
}

// syncTree syncs all files and directories below dir.
func syncTree(dir string) error {
	dir, err := filepath.EvalSymlinks(dir) // WalkDir does not follow links
	if err != nil {
		return err
	}
	return filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if e.IsDir() {
			return files.SyncDir(path)
		}
		f, err := os.OpenFile(path, os.O_RDWR, 0)
		if err != nil {
			return err
		}
		return errors.Join(f.Sync(), f.Close())
	})
}
