package datadir

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/gofrs/flock"

	"github.com/forkbikash/keyval/apps/keyval/internal/base/shellword"
	"github.com/forkbikash/keyval/apps/keyval/internal/disk/files"
)

// Setting data aside takes many renames. rejoin.json describes them first, and is removed last. While it
// exists, no command reads the directory, and the next rejoin or start repeats all steps. The marker is
// replaced and never missing, because its place decides the directory's layout.

const (
	setAsideName  = "set-aside"
	rejoinName    = "rejoin.json"
	peersName     = "peers.json"
	contestedName = "contested"  // package server writes it
	foundedName   = "founded"    // likewise
	recoveredName = "recovered"  // package rejoin writes it
	ownerName     = "owner.json" // package logcheck writes it

	// unknown stands in a marker for a node ID or log store that was lost with the previous marker. The
	// next start replaces it.
	unknown = "?"
)

// ErrDamagedMarker means that a directory has a marker whose contents are invalid.
var ErrDamagedMarker = errors.New("cannot be read")

// keptCredentials are the files in the security folder with which a former voter joins again.
var keptCredentials = []string{"ca.crt", "ca.key", "progress", "root.token"}

// A Rejoin describes how a node continues after [Dir.SetAside].
type Rejoin struct {
	ClusterID string `json:"cluster_id"`
	NodeID    string `json:"node_id"` // used if the marker is damaged; may be empty
	KeepCA    bool   `json:"keep_ca"` // the cluster trusts the CA in the security folder
	Peers     []byte `json:"peers"`   // the new contents of [PeersFile]
}

// rejoinFile is the JSON form of a rejoin in progress.
type rejoinFile struct {
	Rejoin
	To     string `json:"to"`     // the new folder in set-aside; empty if there is nothing to move
	Marker []byte `json:"marker"` // the new one
}

// PeersFile returns the file in which the node in dir notes how to reach its cluster. It may not exist.
func PeersFile(dir string) string { return filepath.Join(home(dir), peersName) }

// OpenDamaged is like [OpenExisting], or like [OpenForReading] if readOnly is set. It also opens a
// directory whose marker is damaged or missing, or that holds etcd's data. Unless readOnly is set, it
// opens or creates one that has lost its files. [Dir.Marker] then has no node ID. Use [Dir.Discard] to
// close it.
func OpenDamaged(dir string, readOnly bool) (*Dir, error) {
	d, err := at(dir)
	if err != nil {
		return nil, err
	}
	d.readOnly = readOnly
	if err := d.openDamaged(); err != nil {
		return nil, errors.Join(err, d.Discard())
	}
	return d, nil
}

func (d *Dir) openDamaged() (err error) {
	_, err = d.readMarker()
	switch marked := exists(d.path, markerName); {
	case !d.readOnly && d.IsSetAside() && !d.WasUsed():
		return fmt.Errorf("%s holds files that were set aside: read them with keyval log backup, or name the node's data directory", d.path)
	case err == nil, errors.Is(err, ErrDamagedMarker):
	case marked:
		return err
	case exists(d.path, lockName) && exists(d.path, snapshotsName), exists(d.path, peersName):
	case d.readOnly:
		return err
	default:
		if info, missing := os.Stat(d.member()); missing == nil && info.IsDir() {
			d.path = nested(d.root)
		} else if !d.holdsOnly(slices.Concat(blankNames, ownNames)) {
			return err
		}
		if err := d.create(); err != nil {
			return err
		}
	}
	if d.readOnly {
		err = d.share()
	} else {
		err = cmp.Or(d.checkEtcdStopped(), d.acquire())
	}
	if err != nil {
		return err
	}
	if d.marker, err = d.readMarker(); err != nil {
		d.marker.LogDir = d.likelyLogDir()
	}
	return d.checkNotRejoining()
}

var (
	// blankNames are the entries that say nothing about a node.
	blankNames = []string{"lost+found", lockName, markerName + tempSuffix, rejoinName + tempSuffix}
	// ownNames are those that may be left of a node whose marker is gone.
	ownNames = []string{logName, snapshotsName, shadowName, timelineName, securityName, encryptedName, setAsideName, contestedName, foundedName, recoveredName, ownerName}
)

// holdsOnly reports whether the directory is missing, or has no other entries than these.
func (d *Dir) holdsOnly(names []string) bool {
	entries, err := os.ReadDir(d.path)
	return (err == nil || !exists(d.path) && errors.Is(err, fs.ErrNotExist)) &&
		!slices.ContainsFunc(entries, func(e fs.DirEntry) bool { return !slices.Contains(names, e.Name()) && !d.ignores(e.Name()) })
}

// IsBlank reports whether the directory has no files of a node or of etcd.
func (d *Dir) IsBlank() bool { return d.holdsOnly(blankNames) && !d.HasEtcdData() }

// likelyLogDir returns the marker's log_dir without the marker: the newest log that is not an unfinished
// copy.
func (d *Dir) likelyLogDir() string {
	names, _ := d.logDirs() // the default is as good a guess
	unfinished, _, _ := d.readMigration()
	newest, highest := "", 0
	for _, name := range names {
		if n, _ := strconv.Atoi(strings.TrimPrefix(name, logName+".")); n > highest && name != unfinished.To {
			newest, highest = name, n
		}
	}
	return newest
}

// HasEtcdData reports whether the directory holds data of etcd that has not been converted.
func (d *Dir) HasEtcdData() bool {
	logs, _ := etcdLogs(d.member()) // what cannot be read cannot be moved either
	return len(logs) > 0 || d.Converting() || hasEtcdKeys(d.member())
}

// checkEtcdStopped fails if etcd has locked its database.
func (d *Dir) checkEtcdStopped() error {
	lock := flock.New(filepath.Join(d.member(), etcdSnap, etcdDatabase), flock.SetFlag(os.O_RDONLY))
	if held, err := lock.TryRLock(); err == nil && !held {
		return errors.Join(fmt.Errorf("%s is in use by etcd: stop it first", d.root), lock.Close())
	}
	return lock.Close()
}

// Rejoining reports whether a [Dir.SetAside] has begun, but not finished.
func (d *Dir) Rejoining() bool { return exists(d.path, rejoinName) }

func (d *Dir) checkNotRejoining() error {
	if !d.Rejoining() {
		return nil
	}
	return fmt.Errorf("%s is being set aside, and that was interrupted: finish it with keyval rejoin %s", d.path, shellword.Quote(d.root))
}

// SetAsideDir returns the directory that holds one folder for each [Dir.SetAside]. It may not exist.
func (d *Dir) SetAsideDir() string { return d.file(setAsideName) }

// IsSetAside reports whether the directory is one of the [Dir.SetAsideFolders] of another.
func (d *Dir) IsSetAside() bool { return filepath.Base(filepath.Dir(d.path)) == setAsideName }

// WasUsed reports whether a node or a command that writes has opened the directory. That is not so for a
// folder that was only set aside and read.
func (d *Dir) WasUsed() bool { return exists(d.path, lockName) }

// SetAsideFolders returns the folders that [Dir.SetAside] has made, oldest first.
func (d *Dir) SetAsideFolders() (folders []string) {
	entries, _ := os.ReadDir(d.SetAsideDir()) // usually there is none
	for _, e := range entries {
		if e.IsDir() && e.Name() != "lost+found" {
			folders = append(folders, filepath.Join(d.SetAsideDir(), e.Name()))
		}
	}
	return folders
}

// LastSetAside returns the newest of the [Dir.SetAsideFolders] if the node has not become a member since,
// or "". If its cluster is lost meanwhile, that folder may hold the last copy of the data.
func (d *Dir) LastSetAside() string {
	if folders := d.SetAsideFolders(); len(folders) > 0 && !d.Marker().Member {
		return folders[len(folders)-1]
	}
	return ""
}

// SetAside moves the node's data into a new folder, which is then a data directory itself, and leaves a
// node that is joining a cluster as a new incarnation. It returns the folder, or "" if the directory is
// blank, or if the node was already joining and had no data.
func (d *Dir) SetAside(r Rejoin) (folder string, err error) {
	if d.readOnly {
		return "", ErrReadOnly
	}
	old := d.Marker()
	m := Marker{
		ClusterID: r.ClusterID, NodeID: cmp.Or(old.NodeID, r.NodeID, unknown), Joining: true,
		LogStore: cmp.Or(old.LogStore, unknown), LogDir: old.LogDir, Guard: cmp.Or(old.Guard, "on"),
	}
	if m.Incarnation, err = newIncarnation(); err != nil {
		return "", err
	}
	plan := rejoinFile{Rejoin: r, Marker: encodeMarker(m)}
	if d.HasData() || !old.Joining && !d.IsBlank() || !r.KeepCA && exists(d.path, securityName) {
		plan.To = d.newFolderName()
	}
	if err := d.checkRoomToMove(); err != nil {
		return "", err
	}
	b, err := json.Marshal(plan)
	if err != nil {
		return "", err
	}
	d.made = createdFiles{} // Discard must not undo any of it
	if err := d.step(func() error { return files.WriteFile(d.file(rejoinName), b) }); err != nil {
		return "", d.explain("cannot write to", err)
	}
	return d.finishSetAside(plan)
}

// checkRoomToMove fails if the files on other disks do not fit into [Dir.SetAsideDir]. Once the first
// has moved, there is no way back.
func (d *Dir) checkRoomToMove() error {
	to := d.SetAsideDir()
	if !exists(to) {
		to = d.path
	}
	logs, _ := d.logDirs() // moveData reports that
	var needed uint64
	for _, name := range append(logs, snapshotsName) {
		if from, err := filepath.EvalSymlinks(d.file(name)); err == nil && onOtherDisk(from, to) {
			size, _ := files.Size(from) // likewise
			needed += uint64(max(size, 0))
		}
	}
	if free := Free(to); free != nil && *free < needed {
		return fmt.Errorf("%s is unchanged, because its files on other disks need %d MiB in %s, where %d MiB are free: make room, or mount a larger disk there",
			d.root, needed>>20+1, d.SetAsideDir(), *free>>20)
	}
	return nil
}

// HasData reports whether the directory has files of a log, of snapshots or of etcd.
func (d *Dir) HasData() bool {
	files, err := anyFile(d.LogDir(), d.SnapshotsDir())
	return files || err != nil || d.HasEtcdData()
}

func (d *Dir) newFolderName() string {
	now := time.Now().UTC().Format("20060102T150405Z")
	name := now
	for n := 2; exists(d.SetAsideDir(), name); n++ {
		name = fmt.Sprintf("%s.%d", now, n)
	}
	return name
}

// FinishSetAside completes a [Dir.SetAside] that was interrupted, and reports whether there was one.
func FinishSetAside(dir string) (folder string, finished bool, err error) {
	d, err := at(dir)
	if err != nil || !exists(d.path, rejoinName) {
		return "", false, err
	}
	if err := d.acquire(); err != nil {
		return "", false, err
	}
	defer func() { err = errors.Join(err, d.Close()) }()
	b, err := os.ReadFile(d.file(rejoinName))
	if errors.Is(err, fs.ErrNotExist) { // the previous holder of the lock has finished
		return "", false, nil
	}
	if err == nil {
		err = files.SyncDir(d.path)
	}
	if err != nil {
		return "", false, d.explain("cannot read", err)
	}
	var plan rejoinFile
	if err = json.Unmarshal(b, &plan); err == nil {
		_, err = decodeMarker(plan.Marker)
	}
	if err != nil || strings.ContainsAny(plan.To, `/\`) {
		return "", false, fmt.Errorf("%s is damaged: move that file away, and run keyval rejoin %s", d.file(rejoinName), shellword.Quote(d.root))
	}
	folder, err = d.finishSetAside(plan)
	return folder, err == nil, err
}

func (d *Dir) finishSetAside(plan rejoinFile) (folder string, err error) {
	var steps []func() error
	// The marker is replaced after all moves.
	if now, _ := os.ReadFile(d.file(markerName)); plan.To != "" {
		if folder = filepath.Join(d.SetAsideDir(), plan.To); !bytes.Equal(now, plan.Marker) {
			steps = append(steps, func() error { return d.moveData(folder, plan.KeepCA) })
		}
	}
	steps = append(steps,
		func() error { return files.WriteFile(d.file(markerName), plan.Marker) },
		func() error { return files.WriteFile(d.file(peersName), plan.Peers) },
		func() error { return d.setFlag(rejoinName, false) },
	)
	for _, do := range steps {
		if err := d.step(do); err != nil {
			return "", fmt.Errorf("%w; nothing is lost: correct that, and run keyval rejoin %s again", d.explain("cannot set aside the data in", err), shellword.Quote(d.root))
		}
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.marker, err = decodeMarker(plan.Marker)
	return folder, err
}

// moveData moves the files that keyval knows, and leaves any that the operator keeps in the directory.
func (d *Dir) moveData(to string, keepCA bool) error {
	if _, err := files.MkdirAll(to); err != nil {
		return err
	}
	for _, name := range []string{markerName, peersName} {
		if err := d.copyIfExists(d.file(name), filepath.Join(to, name)); err != nil {
			return err
		}
	}
	if err := d.moveEtcd(filepath.Join(to, etcdMember)); err != nil {
		return err
	}
	logs, err := d.logDirs()
	if err != nil {
		return err
	}
	// An older release would start from snapshots without the log and its votes, so they go first.
	names := slices.Concat([]string{snapshotsName}, logs, []string{migrationName, timelineName, convertingName, contestedName, foundedName, recoveredName, ownerName})
	for _, name := range names {
		if err := d.move(d.file(name), filepath.Join(to, name)); err != nil {
			return err
		}
	}
	from, to := d.file(securityName), filepath.Join(to, securityName)
	if !keepCA {
		return d.move(from, to)
	}
	if err := d.moveEntries(from, to, keptCredentials...); err != nil {
		return err
	}
	for _, name := range keptCredentials {
		if err := d.copyIfExists(filepath.Join(from, name), filepath.Join(to, name)); err != nil {
			return err
		}
	}
	return nil
}

// moveEtcd moves the files of etcd that a start would convert. Those of a finished conversion stay.
func (d *Dir) moveEtcd(to string) error {
	if !d.HasEtcdData() && !exists(to) {
		return nil
	}
	if err := d.step(d.guard); err != nil {
		return err
	}
	d.made = createdFiles{}
	for _, part := range []string{etcdWAL, etcdSnap} {
		if err := d.moveEntries(filepath.Join(d.member(), part), filepath.Join(to, part), guardName); err != nil {
			return err
		}
	}
	if !d.Converting() {
		return nil
	}
	return d.move(d.keptDir(), filepath.Join(to, keptName))
}

// step runs one durable change, unless a test ends the process there.
func (d *Dir) step(do func() error) error {
	if d.beforeStep != nil {
		if err := d.beforeStep(); err != nil {
			return err
		}
	}
	return do()
}
