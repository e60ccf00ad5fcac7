package logcheck

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/apps/keyval/internal/base/shellword"
	"github.com/forkbikash/keyval/apps/keyval/internal/disk/datadir"
	"github.com/forkbikash/keyval/apps/keyval/internal/disk/snapshots"
	"github.com/forkbikash/keyval/core/command"
	"github.com/forkbikash/keyval/core/fsm"
	"github.com/forkbikash/keyval/logstore"
	"github.com/forkbikash/keyval/storage/guard"
	"github.com/forkbikash/keyval/storage/memstore"
	"github.com/forkbikash/keyval/storage/migrate"
)

// ErrLost matches an [Error] about a log that is gone. The node's snapshot is still its own.
var ErrLost = errors.New("the Raft log is gone")

// An Error says why a node must not start with its log. It matches [guard.ErrDamaged] if the node can
// rejoin under the ID in its marker.
type Error struct {
	Problem string
	remedy  string
	is      []error
}

func (e *Error) Error() string   { return e.Problem + ": " + e.remedy }
func (e *Error) Unwrap() []error { return e.is }

// Remedy returns the advice that ends the error's text.
func (e *Error) Remedy() string { return e.remedy }

// contents is what a data directory and its log store say about each other.
type contents struct {
	dir    *datadir.Dir
	name   string // of the directory, in advice
	marker datadir.Marker
	record datadir.Standing
	owner  owner

	store             logstore.Store
	stamp             stamp
	term, first, last uint64

	snapshotTerm, snapshotIndex uint64 // of the newest; 0 without one
}

func read(dir *datadir.Dir, store logstore.Store) (*contents, error) {
	c := &contents{dir: dir, marker: dir.Marker(), record: datadir.ReadStanding(dir.Path()), owner: readOwner(dir), store: store}
	state, err := migrate.ReadState(store)
	if err != nil {
		return nil, err
	}
	c.term = state.Term
	if c.stamp, err = readStamp(store); err != nil {
		return nil, err
	}
	if c.first, err = store.FirstIndex(); err != nil {
		return nil, err
	}
	if c.last, err = store.LastIndex(); err != nil {
		return nil, err
	}
	c.snapshotTerm, c.snapshotIndex, err = snapshots.NewestNamed(dir.SnapshotsDir())
	return c, err
}

// Check returns an *[Error] if the node in dir must not start with store. It changes nothing. A node
// without any Raft state passes, because it can only join as a new incarnation. name is what the operator
// calls dir.
func Check(dir *datadir.Dir, name string, store logstore.Store) error {
	c, err := read(dir, store)
	if err != nil || c.term <= 1 && c.last == 0 && c.snapshotIndex == 0 { // an interrupted bootstrap leaves term 1
		return err
	}
	c.name = name
	for _, check := range []func() error{c.checkStamp, c.checkSnapshot, c.checkTerm, c.checkHistory, c.checkEntries} {
		if err := check(); err != nil {
			return err
		}
	}
	return nil
}

// CheckFiles is like [Check] without opening the log store, which would create an empty one in place of the
// lost one. It also refuses a member without any state. builtin says whether the store is one of keyval's:
// another may keep no files, unless it is guarded.
func CheckFiles(dir *datadir.Dir, name string, builtin bool) error {
	m := dir.Marker()
	if empty, err := IsEmpty(dir.LogDir()); err != nil || !empty || !builtin && guard.Mode(m.Guard) == guard.Off {
		return err
	}
	_, snapshot, err := snapshots.NewestNamed(dir.SnapshotsDir())
	switch {
	case err != nil:
		return err
	case snapshot == 0 && m.Member:
		return Lost(dir, name)
	}
	return Check(dir, name, memstore.New())
}

// IsEmpty reports whether a log's directory is missing, or has no more than an empty file system.
func IsEmpty(logDir string) (bool, error) {
	entries, err := os.ReadDir(logDir)
	if errors.Is(err, fs.ErrNotExist) {
		return true, nil
	}
	return err == nil && !slices.ContainsFunc(entries, func(e fs.DirEntry) bool { return e.Name() != "lost+found" }), err
}

// Lost returns the error for a member that has neither a log nor a snapshot.
func Lost(dir *datadir.Dir, name string) error {
	return lost(dir, name, "restore a backup into a node with a new directory")
}

func lost(dir *datadir.Dir, name, lastResort string) error {
	return &Error{
		fmt.Sprintf("%s has run in cluster %s, but its Raft log is gone from %s", name, dir.Marker().ClusterID, dir.LogDir()),
		"mount its disk, move it back (never an older copy), or run keyval rejoin " + shellword.Quote(name) + "; if no other member is left, " + lastResort,
		[]error{ErrLost, guard.ErrDamaged},
	}
}

// misplaced returns the error for a part of the directory that the node cannot use.
func (c *contents) misplaced(part, format string, args ...any) error {
	return &Error{
		fmt.Sprintf(format, args...),
		"mount the right disk, move this node's own " + part + " back (never an older copy), or run keyval rejoin " + shellword.Quote(c.name) +
			"; if no other member is left, save what is readable with keyval log backup",
		[]error{guard.ErrDamaged},
	}
}

func (c *contents) earlierIncarnation() error {
	return c.misplaced("log", "the Raft log in %s belongs to another incarnation of node %s, as from before it joined anew", c.dir.LogDir(), c.marker.NodeID)
}

// checkStamp compares the log's stamp with the marker. A marker from elsewhere is not damage, because the
// node would then rejoin in the place of another.
func (c *contents) checkStamp() error {
	m, s := c.marker, c.stamp
	switch {
	case s == stamp{} || s.Incarnation == m.Incarnation:
		return nil
	case s.NodeID == m.NodeID:
		return c.earlierIncarnation()
	case c.owner.Log == s:
		return &Error{
			Problem: fmt.Sprintf("%s holds the Raft log of node %s, but its keyval.json is that of node %s", c.name, s.NodeID, m.NodeID),
			remedy:  "restore this node's own keyval.json, or remove that file and run keyval rejoin " + shellword.Quote(c.name),
		}
	}
	return c.misplaced("log", "the Raft log in %s belongs to node %s, not %s", c.dir.LogDir(), s.NodeID, m.NodeID)
}

// checkSnapshot keeps a snapshot of another cluster from replacing the log. A node drops the entries that its
// snapshot has replaced before it reads that snapshot.
func (c *contents) checkSnapshot() error {
	if c.last == 0 || c.first > c.snapshotIndex {
		return nil
	}
	var e raft.Log
	if err := c.store.GetLog(c.snapshotIndex, &e); !errors.Is(err, raft.ErrLogNotFound) && (err != nil || e.Term == c.snapshotTerm) {
		return nil
	}
	if r, done := datadir.ReadRecovery(c.dir); r.ClusterID != "" && !done {
		return nil // the snapshot of an interrupted recovery, which can be repeated
	}
	if id := c.snapshotState().ClusterID(); id != "" && id != c.marker.ClusterID {
		return c.misplaced("snapshots", "the newest snapshot in %s belongs to cluster %s, not %s", c.dir.SnapshotsDir(), id, c.marker.ClusterID)
	}
	return nil
}

// snapshotState returns the state of the newest readable snapshot, or an empty one. Starting the node
// reports damaged snapshots.
func (c *contents) snapshotState() *fsm.State {
	all, _ := snapshots.Read(c.dir.SnapshotBase())
	if i := slices.IndexFunc(all, func(s snapshots.File) bool { return s.Err == nil }); i >= 0 {
		if r, err := all[i].State(); err == nil {
			defer r.Close() //nolint:errcheck // it is only read
			if state, err := fsm.Restore(r); err == nil {
				return state
			}
		}
	}
	return fsm.New()
}

func (c *contents) checkTerm() error {
	if c.snapshotIndex == 0 {
		if c.term == 0 && c.hasRun() { // its entries are left
			return lost(c.dir, c.name, "save what is readable with keyval log backup")
		}
		return nil
	}
	// Earlier releases went on after the loss, with entries of a lower term than their snapshot's.
	wentOn := c.term > 0 && c.last > c.snapshotIndex
	if c.term >= c.snapshotTerm || wentOn || c.awaitsFirstRun() {
		return nil
	}
	return lost(c.dir, c.name, "keyval recover continues from its snapshot, without the later writes")
}

// hasRun reports whether the node is known to have started Raft in its current cluster.
func (c *contents) hasRun() bool {
	return c.owner.appliesTo(c.marker) || c.record.ClusterID == c.marker.ClusterID
}

// awaitsFirstRun reports whether a recovery or a conversion wrote the snapshot, and the node has not run since.
func (c *contents) awaitsFirstRun() bool {
	if c.hasRun() {
		return false
	}
	if r, recovered := datadir.ReadRecovery(c.dir); recovered {
		return c.snapshotIndex == r.Index+1
	}
	return c.dir.Converting() && c.snapshotIndex == 1
}

// checkHistory refuses a log that the node has not used last, although its stamp does not say so.
func (c *contents) checkHistory() error {
	// A recovery's snapshot takes the index after the last entry that the recovery has seen.
	if r, recovered := datadir.ReadRecovery(c.dir); recovered && c.store.GetLog(r.Index+1, new(raft.Log)) == nil {
		return &Error{
			fmt.Sprintf("the Raft log in %s has entries after %d, which were missing when this node was recovered", c.dir.LogDir(), r.Index),
			fmt.Sprintf("to get their writes, copy the directory, remove the snapshots after entry %d from the copy, and run keyval log backup on it; "+
				"to go on without them, move that log away, and the recovered cluster's back if it has run", r.Index),
			nil,
		}
	}
	switch {
	case c.owner.appliesTo(c.marker) && c.stamp == stamp{} && c.last > 0:
		return &Error{
			fmt.Sprintf("the Raft log in %s is not the one with which node %s last ran in this release", c.dir.LogDir(), c.marker.NodeID),
			"if an earlier release has run the node with this log since, remove owner.json; otherwise mount the right disk, or run keyval rejoin " + shellword.Quote(c.name),
			[]error{guard.ErrDamaged},
		}
	case c.owner.appliesTo(c.marker) && c.stamp != c.owner.Log:
		return c.misplaced("log", "the Raft log in %s is not the one with which node %s last ran", c.dir.LogDir(), c.marker.NodeID)
	case c.stamp == stamp{}:
		return c.checkUnstamped()
	}
	return nil
}

// checkUnstamped judges a log that only earlier releases have used.
func (c *contents) checkUnstamped() error {
	m, r := c.marker, c.record
	if r.Rejoining && m.Joining { // its own log was set aside
		return c.earlierIncarnation()
	}
	if c.hasCaughtUp() && r.NodeID != "" && r.NodeID != m.NodeID {
		return &Error{
			Problem: fmt.Sprintf("%s has the keyval.json of node %s, but the peers.json of node %s", c.name, m.NodeID, r.NodeID),
			remedy:  "restore this node's own keyval.json or, if that is the right one, remove peers.json",
		}
	}
	if m.Member && !c.hasCaughtUp() { // it may only know of its predecessor so far
		return nil
	}
	if recorded := c.recordedIncarnation(); recorded != 0 && recorded != m.Incarnation {
		return c.earlierIncarnation()
	}
	return nil
}

// hasCaughtUp reports whether peers.json shows that the node has had the cluster's data. That of an earlier
// release may be its predecessor's.
func (c *contents) hasCaughtUp() bool {
	r, m := c.record, c.marker
	own := r.Incarnation == m.Incarnation || r.Incarnation == 0 && !c.owner.appliesTo(m)
	return own && r.ClusterID == m.ClusterID && !r.Rejoining
}

// recordedIncarnation returns the incarnation in the newest record of the node's ID, or 0.
func (c *contents) recordedIncarnation() uint64 {
	from := max(c.first, 1)
	if c.last >= c.snapshotIndex { // the guard stops at a damaged entry, even if a snapshot covers it
		from = max(from, c.snapshotIndex+1)
	}
	for i := c.last; i >= from; i-- {
		var e raft.Log
		if c.store.GetLog(i, &e) != nil {
			break
		}
		if e.Type != raft.LogCommand {
			continue
		}
		commands, _ := command.Decode(e.Data) // the state machine reports a damaged entry
		for _, cmd := range slices.Backward(commands) {
			if m := cmd.GetSetMember().GetMember(); m.GetId() == c.marker.NodeID {
				return m.GetIncarnation()
			}
		}
	}
	m, _ := c.snapshotState().Member(c.marker.NodeID)
	return m.GetIncarnation()
}

// checkEntries refuses a node that has lost the snapshot which had replaced its whole log.
func (c *contents) checkEntries() error {
	if c.last == 0 && c.snapshotIndex == 0 && c.hasCaughtUp() {
		return c.misplaced("snapshots", "%s has had the data of cluster %s, but its log is empty and %s holds no snapshot", c.name, c.marker.ClusterID, c.dir.SnapshotsDir())
	}
	return nil
}
