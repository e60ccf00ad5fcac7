package datadir

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
)

const (
	markerName    = "keyval.json"
	lockName      = "LOCK"
	logName       = "log"
	snapshotsName = "snapshots"
	shadowName    = "shadow"
	securityName  = "security"
	encryptedName = "encrypted"
	tempSuffix    = ".tmp"

	// originalLog is where the program that keyval grew out of kept its log.
	originalLog = "raft.db"

	// etcdMember is where etcd keeps its log and its database.
	etcdMember = "member"
)

// Marked says whether dir is a node's data directory.
func Marked(dir string) bool {
	_, err := os.Stat(filepath.Join(dir, markerName))
	return err == nil
}

// SecurityDir is where the node at dir keeps its certificates, if its cluster made them. It need not
// exist.
func SecurityDir(dir string) string { return filepath.Join(dir, securityName) }

// checkContents refuses a directory that has no marker and holds what keyval
// does not put there before the marker.
func (d *Dir) checkContents() error {
	marked, err := d.listContents()
	if marked {
		return nil
	}
	return err
}

// checkNew is checkContents for a directory whose marker was not found by its
// name. One that is listed nevertheless, such as a link to a file system that is
// not mounted, is a marker that cannot be read.
func (d *Dir) checkNew() error {
	marked, err := d.listContents()
	if marked {
		return fmt.Errorf("%s is there and cannot be read, and says whose directory this is: restore it, or join again with an empty directory",
			d.file(markerName))
	}
	return err
}

// listContents says whether a marker is listed, and what else is wrong.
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
		case lockName, markerName + tempSuffix: // of a start that was cut short
		case "lost+found": // of a file system's root
		case originalLog:
			err = fmt.Errorf("%s holds data of the original keyval (%s), which this one does not read: "+
				"use another directory and copy the keys over with GET and POST", d.path, originalLog)
		default:
			if foreign == "" {
				foreign = e.Name()
			}
		}
	}
	if foreign != "" && err == nil && holdsEtcd(d.file(etcdMember)) {
		err = fmt.Errorf("%s holds the data of an etcd (%s), which keyval does not read there: "+
			"use another directory, and bring the keys over with keyval import -from-etcd", d.path, etcdMember)
	}
	if foreign != "" && err == nil {
		err = fmt.Errorf("%s is not keyval's: it has no %s and holds %s: use an empty or a new directory",
			d.path, markerName, foreign)
	}
	return marked, err
}

// holdsEtcd says whether an etcd has written to member.
func holdsEtcd(member string) bool {
	_, wal := os.Stat(filepath.Join(member, "wal"))
	_, snap := os.Stat(filepath.Join(member, "snap"))
	return wal == nil || snap == nil
}

// anyFile says whether any of dirs holds anything.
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

// Encrypted says for what the node at dir had certificates when it last ran, as [Dir.SetEncrypted]
// noted it. It is nothing for what is no directory, or for one that an older release wrote.
func Encrypted(dir string) ([]string, error) {
	if info, err := os.Stat(dir); err == nil && !info.IsDir() {
		return nil, nil // whoever opens it says so
	}
	b, err := os.ReadFile(filepath.Join(dir, encryptedName))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	return strings.Fields(string(b)), err
}

// SetEncrypted notes for what the node has certificates, each a word, so that it does not go on in
// plain text by mistake. This is not in the marker, which older releases could not read then.
func (d *Dir) SetEncrypted(what ...string) error {
	before, err := Encrypted(d.path)
	text := strings.Join(what, "\n")
	if err == nil && text == strings.Join(before, "\n") {
		return nil
	}
	if text != "" {
		err = WriteFile(d.file(encryptedName), []byte(text+"\n"))
	} else if err = os.Remove(d.file(encryptedName)); err == nil {
		err = SyncDir(d.path)
	}
	if err != nil {
		return d.explain("cannot write to", err)
	}
	return nil
}
