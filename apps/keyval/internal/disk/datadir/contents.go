package datadir

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/forkbikash/keyval/apps/keyval/internal/base/shellword"
	"github.com/forkbikash/keyval/apps/keyval/internal/disk/files"
)

const (
	markerName    = "keyval.json"
	lockName      = "LOCK"
	logName       = "log"
	snapshotsName = "snapshots"
	shadowName    = "shadow"
	timelineName  = "timeline"
	securityName  = "security"
	encryptedName = "encrypted"
	tempSuffix    = files.TempSuffix

	// usualAuditName is what the manual calls the audit log.
	usualAuditName = "audit.log"

	// originalLog is the log file of the program that keyval grew out of.
	originalLog = "raft.db"
)

// IsDataDir reports whether dir is a node's data directory.
func IsDataDir(dir string) bool {
	_, err := os.Stat(filepath.Join(home(dir), markerName))
	return err == nil
}

// SecurityDir returns the directory for the cluster-issued certificates of the node in dir. It may
// not exist.
func SecurityDir(dir string) string { return filepath.Join(home(dir), securityName) }

// checkContents rejects a directory that has no marker but contains files that keyval does not
// create before the marker.
func (d *Dir) checkContents() error {
	marked, err := d.listContents()
	if marked {
		return nil
	}
	return err
}

// checkNew is checkContents for a directory whose marker could not be opened. If the marker is
// listed anyway, for example as a link into an unmounted file system, it is unreadable.
func (d *Dir) checkNew() error {
	marked, err := d.listContents()
	if marked {
		return fmt.Errorf("%s exists but cannot be read, and it identifies this directory's node: mount the file system that it is on, or restore it",
			d.file(markerName))
	}
	return err
}

// listContents reports whether the directory lists a marker, and returns an error for foreign
// files.
func (d *Dir) listContents() (marked bool, err error) {
	entries, err := os.ReadDir(d.path)
	if err != nil {
		return false, d.explain("cannot read", err)
	}
	foreign, marked := "", false
	for _, e := range entries {
		switch e.Name() {
		case markerName:
			marked = true
		case lockName, markerName + tempSuffix: // left by an interrupted start
		case "lost+found": // at the root of a file system
		case originalLog:
			err = fmt.Errorf("%s holds data of the original keyval (%s), which this one does not read: "+
				"use another directory and copy the keys over with GET and POST", d.path, originalLog)
		default:
			if foreign == "" && !d.ignores(e.Name()) {
				foreign = e.Name()
			}
		}
	}
	if err == nil && exists(d.path, lockName) && exists(d.path, snapshotsName) {
		err = fmt.Errorf("%s holds a node's files, but no %s, which identifies the node: restore it, or run keyval rejoin %s", d.path, markerName, shellword.Quote(d.root))
	}
	if foreign != "" && err == nil {
		err = fmt.Errorf("%s is not a keyval data directory: it has no %s and holds %s: use another directory",
			d.path, markerName, foreign)
	}
	return marked, err
}

// ignores reports whether an entry says nothing about whose directory this is: a scratch file, the
// audit log, a rotated copy of it, or its folder. Commands other than a node know only its usual name.
func (d *Dir) ignores(name string) bool {
	path, err := filepath.Abs(d.auditLog)
	if d.auditLog == "" || err != nil {
		path = d.file(usualAuditName)
	}
	own, _ := os.Stat(d.path) // nil is the same as no file
	for parent := filepath.Dir(path); parent != path; path, parent = parent, filepath.Dir(parent) {
		if info, err := os.Stat(parent); err == nil && os.SameFile(info, own) && strings.HasPrefix(name, filepath.Base(path)) {
			return true
		}
	}
	return IsScratch(name)
}

// anyFile reports whether any of dirs holds anything.
func anyFile(dirs ...string) (bool, error) {
	for _, dir := range dirs {
		entries, err := os.ReadDir(dir)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return false, err
		}
		if len(entries) > 0 {
			return true, nil
		}
	}
	return false, nil
}

// Encrypted returns the ports that used certificates when the node in dir last ran, as recorded by
// [Dir.SetEncrypted]. It returns nil if dir is not a directory or was written by an older release.
func Encrypted(dir string) ([]string, error) {
	if info, err := os.Stat(dir); err == nil && !info.IsDir() {
		return nil, nil // Open reports this
	}
	b, err := os.ReadFile(filepath.Join(home(dir), encryptedName))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if errors.Is(err, fs.ErrPermission) { // omit the file's name: it may not even exist
		return nil, (&Dir{path: dir}).explain("cannot read", errors.Unwrap(err))
	}
	return strings.Fields(string(b)), err
}

// SetEncrypted records the ports that use certificates, one word each, so that the node does not
// fall back to plaintext by mistake. The list is kept outside the marker, which older releases must
// still be able to read.
func (d *Dir) SetEncrypted(what ...string) error {
	before, err := Encrypted(d.path)
	text := strings.Join(what, "\n")
	if err == nil && text == strings.Join(before, "\n") {
		return nil
	}
	if text != "" {
		err = files.WriteFile(d.file(encryptedName), []byte(text+"\n"))
	} else if err = os.Remove(d.file(encryptedName)); err == nil {
		err = files.SyncDir(d.path)
	}
	if err != nil {
		return d.explain("cannot write to", err)
	}
	return nil
}
