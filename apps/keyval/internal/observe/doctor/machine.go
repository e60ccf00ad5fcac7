package doctor

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/internal/base/backend"
	"github.com/forkbikash/keyval/apps/keyval/internal/base/shellword"
	"github.com/forkbikash/keyval/apps/keyval/internal/disk/datadir"
	"github.com/forkbikash/keyval/apps/keyval/internal/disk/files"
	"github.com/forkbikash/keyval/apps/keyval/internal/disk/logcheck"
	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/logstore"
	"github.com/forkbikash/keyval/storage/guard"
)

// A Machine describes the local data directory of an existing or future node.
type Machine struct {
	// Dir is the data directory, or an empty directory.
	Dir string
	// LogStores are the log stores to compare.
	LogStores map[string]logstore.Opener
	// LogStore is the log store that a new node would use.
	LogStore string
}

// ErrNoDirectory is returned when Dir does not exist or is not a directory.
var ErrNoDirectory = errors.New("no such directory")

// Examine adds the machine's problems to r. It is safe to call while a node uses the directory.
func (m Machine) Examine(ctx context.Context, r *Report) error {
	type inspection struct {
		Report
		logDir string
		err    error
	}
	done := make(chan inspection, 1)
	go func() { // abandoned if the disk hangs
		var l inspection
		l.logDir, l.err = m.inspect(&l.Report)
		done <- l
	}()
	select {
	case l := <-done:
		r.Findings, r.Unknown = append(r.Findings, l.Findings...), append(r.Unknown, l.Unknown...)
		if l.err == nil {
			m.judgeLogStores(ctx, r, l.logDir)
		}
		return l.err
	case <-time.After(hangTimeout):
		r.add("disk-hangs", ThisMachine, "%s could not be read within %v", m.Dir, hangTimeout)
		return nil
	}
}

// CheckLocalMember adds a finding if dir is that of a member that the cluster has removed or replaced.
func (x *Examination) CheckLocalMember(r *Report, dir string) {
	d, err := datadir.Inspect(dir)
	if err != nil || len(x.Cluster.Members) == 0 {
		return
	}
	own := d.Marker()
	listed := slices.ContainsFunc(x.Cluster.Members, func(m api.Member) bool {
		incarnation, err := strconv.ParseUint(m.Incarnation, 16, 64)
		return m.ID == own.NodeID && (err != nil || incarnation == own.Incarnation)
	})
	if listed || !own.Member || own.ClusterID != x.Cluster.ClusterID {
		return
	}
	r.add("state", ThisMachine, "%s holds the data of a node %s that is no longer a member", dir, own.NodeID)
	r.last().Remedy = "to join again, run keyval rejoin " + shellword.Quote(dir) + ", and start the node"
	if d.IsSetAside() {
		r.last().Remedy = "these files were set aside: to check the node, specify its data directory"
	}
}

// NameWholeLogs adds to the remedy for a lost log in dir which members still have theirs, if they have no leader.
func (x *Examination) NameWholeLogs(r *Report, dir string) {
	at := slices.IndexFunc(r.Findings, func(f Finding) bool { return f.Code == "log-lost" })
	d, err := datadir.Inspect(dir)
	if at < 0 || err != nil || x.Cluster.Leader != "" {
		return
	}
	var ids []string
	for _, m := range x.Members {
		if s := m.Status; s != nil && s.ClusterID == d.Marker().ClusterID && s.Node.ID != d.Marker().NodeID {
			ids = append(ids, s.Node.ID)
		}
	}
	if len(ids) > 0 {
		r.Findings[at].Remedy = fmt.Sprintf("mount its disk, or move it back (never an older copy); otherwise run keyval rejoin %s once the cluster has a leader; "+
			"if a majority has lost its logs, first run keyval recover on the newest member that has its whole log: %s", shellword.Quote(dir), strings.Join(ids, ", "))
	}
}

// inspect runs the read-only checks and returns the log's directory.
func (m Machine) inspect(r *Report) (logDir string, err error) {
	info, err := os.Stat(m.Dir)
	if err != nil || !info.IsDir() {
		return "", fmt.Errorf("%s: %w: specify a node's data directory, or the empty directory that it will use", m.Dir, ErrNoDirectory)
	}
	logDir = m.Dir
	var snapshots int64
	if d, err := datadir.Inspect(m.Dir); err == nil {
		logDir = d.LogDir()
		m.judgeLog(r, d)
		old, err := d.OldLogs()
		if err != nil {
			r.missing("logs left over from a migration", err.Error())
		}
		for _, dir := range old {
			r.add("old-log", ThisMachine, "%s is left over from a log migration", dir)
		}
		if kept := d.KeptEtcd(); kept != "" && !d.Converting() {
			r.add("etcd-files", ThisMachine, "%s holds etcd's files from before the conversion", kept)
		}
		for _, folder := range d.SetAsideFolders() {
			r.add("set-aside", ThisMachine, "%s holds the files that keyval rejoin has set aside", folder)
			r.last().Remedy = setAsideAdvice(d, m.Dir)
		}
		snapshots, _ = files.Size(d.SnapshotsDir()) // it may not exist yet
	} else if datadir.IsDataDir(m.Dir) {
		r.missing("the data directory's node ID", err.Error())
	}
	judgeFiles(r, m.Dir, info)
	environmentOf(logDir, uint64(max(snapshots, 0))).judge(r, logDir)
	return logDir, nil
}

func (m Machine) judgeLog(r *Report, d *datadir.Dir) {
	err := m.checkLog(d)
	if refused, ok := errors.AsType[*logcheck.Error](err); ok {
		r.add("log-lost", ThisMachine, "%s", refused.Problem)
		r.last().Remedy = refused.Remedy()
	} else if errors.Is(err, guard.ErrDamaged) || errors.Is(err, fs.ErrNotExist) && d.Marker().Member {
		r.add("log-lost", ThisMachine, "the log in %s is damaged: see keyval log verify %s", d.LogDir(), shellword.Quote(m.Dir))
	}
}

// checkLog returns why the node would not start with its log. It opens the log only if the node is stopped, and
// no custom store, whose settings are not stored.
func (m Machine) checkLog(d *datadir.Dir) (err error) {
	if d.Rejoining() {
		return nil
	}
	name := d.Marker().LogStore
	builtin := backend.Table{LogStores: m.LogStores}.IsBuiltin(name)
	if err := logcheck.CheckFiles(d, m.Dir, builtin); err != nil || !builtin {
		return err
	}
	if empty, err := logcheck.IsEmpty(d.LogDir()); err != nil || empty {
		return err
	}
	if d, err = datadir.OpenForReading(m.Dir); err != nil {
		return err
	}
	defer d.Close() //nolint:errcheck // it is only read
	store, err := guard.Opener(m.LogStores[name], guard.Options{})(d.LogDir(), logstore.Options{ReadOnly: true, Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		return err
	}
	defer store.Close() //nolint:errcheck // likewise
	return logcheck.Check(d, m.Dir, store)
}

// setAsideAdvice says whether the set-aside files can be deleted, which only the directory itself tells.
func setAsideAdvice(d *datadir.Dir, dir string) string {
	if d.Rejoining() {
		return "keyval rejoin was interrupted, so the node's data is only partly there: delete nothing, and run keyval rejoin " + shellword.Quote(dir) + " again"
	}
	for _, folder := range d.SetAsideFolders() {
		if aside, err := datadir.Inspect(folder); err == nil && aside.WasUsed() {
			return "a node was recovered or started in " + folder + ", so that is a data directory: delete nothing; stop that node, move the folder out of set-aside, and start the node there"
		}
	}
	if d.LastSetAside() != "" {
		return "the node has not joined a cluster since, so they may be the only copy of the data: delete nothing until it has"
	}
	return "save what you need from them with keyval log backup, then delete the folder " + d.SetAsideDir()
}

// environment is what the operating system reports about the log's location.
type environment struct {
	free, needed  uint64 // bytes; needed is 0 if free is unknown
	fileSystem    fileSystem
	clockUnsynced bool // no time service is running
}

// fileSystem is a file system that is unsuitable for a log. The zero value means any other.
type fileSystem struct{ code, name string }

func environmentOf(logDir string, snapshots uint64) environment {
	s := environment{fileSystem: fileSystemOf(logDir), clockUnsynced: clockUnsynced()}
	if free := datadir.Free(logDir); free != nil {
		s.free, s.needed = *free, datadir.SpaceNeeded(snapshots)
	}
	return s
}

func (e environment) judge(r *Report, logDir string) {
	if e.free < e.needed {
		r.add("shortage", ThisMachine, "the disk of %s has %s left, and the log and the next snapshot may need %s", logDir, size(e.free), size(e.needed))
		r.last().Remedy = "free up disk space: a node exits when its disk is full"
	}
	if e.fileSystem.code != "" {
		r.add(e.fileSystem.code, ThisMachine, "%s is on %s", logDir, e.fileSystem.name)
	}
	if e.clockUnsynced {
		r.add("clock-free", ThisMachine, "the clock is not synchronized by a time service")
	}
}

// maxFiles limits how many files of a directory are examined.
const maxFiles = 10_000

// judgeFiles checks file permissions and ownership. It reports one file per kind of problem.
func judgeFiles(r *Report, dir string, info fs.FileInfo) {
	l := fileChecker{r: r, owner: files.Owner(info), left: maxFiles, reported: make(map[string]bool)}
	if err := l.walk(dir, mayEnter(info)); err != nil {
		r.missing("file permissions", err.Error()+": run this as the user that runs keyval")
	}
}

type fileChecker struct {
	r        *Report
	owner    int // the directory's owner; -1 on platforms without owners
	left     int
	reported map[string]bool
}

// mayEnter reports whether users other than the owner can enter a directory.
func mayEnter(info fs.FileInfo) bool { return info.Mode().Perm()&0o011 != 0 }

func (c *fileChecker) walk(dir string, open bool) error {
	entries, err := os.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil // a running node removes files
	}
	if err != nil {
		return err
	}
	for _, e := range entries {
		info, err := e.Info()
		if c.left--; err != nil || c.left < 0 || e.Name() == "lost+found" {
			continue
		}
		path := filepath.Join(dir, e.Name())
		if owner := files.Owner(info); owner != c.owner {
			c.reportOnce("wrong-owner", "%s is owned by user %d, but the directory by user %d", path, owner, c.owner)
		}
		if info.IsDir() {
			if err := c.walk(path, open && mayEnter(info)); err != nil {
				return err
			}
			continue
		}
		if !open || !info.Mode().IsRegular() || info.Mode().Perm()&0o044 == 0 || c.owner < 0 {
			continue
		}
		if filepath.Base(dir) == filepath.Base(datadir.SecurityDir("")) {
			c.reportOnce("secrets-readable", "other users can read %s", path)
		} else {
			c.reportOnce("data-readable", "other users can read %s", path)
		}
	}
	return nil
}

func (c *fileChecker) reportOnce(code, format string, args ...any) {
	if !c.reported[code] {
		c.reported[code] = true
		c.r.add(code, ThisMachine, format, args...)
	}
}

func (m Machine) judgeLogStores(ctx context.Context, r *Report, logDir string) {
	const what = "disk latency"
	if d, err := datadir.Inspect(m.Dir); err == nil {
		m.LogStore = d.Marker().LogStore
	}
	if free := datadir.Free(logDir); free != nil && *free < minFreeBytes {
		r.missing(what, "not enough free space to measure it")
		return
	}
	place, err := scratchDir(m.Dir, logDir)
	if err != nil {
		r.missing(what, err.Error())
		return
	}
	speeds, err := measure(ctx, place, m.LogStores)
	r.LogStores = speeds
	if errors.Is(err, errHangs) {
		r.add("disk-hangs", ThisMachine, "%s", err.Error())
		return
	}
	if err != nil {
		r.missing(what, err.Error())
	}
	if m.LogStore != "" && m.LogStores[m.LogStore] == nil {
		r.missing("the log store "+m.LogStore, "this program does not have it: run the doctor command of the node's program")
	}
	if m.LogStores[m.LogStore] != nil && !(backend.Table{LogStores: m.LogStores}).IsBuiltin(m.LogStore) {
		// They are not stored, and may name the node's own files or database.
		r.missing("the settings of the log store "+m.LogStore, "only its defaults were tried: if -log-store has settings, try them with keyval bench -log-stores "+m.LogStore+":SETTINGS")
	}
	judgeSpeeds(r, m.LogStore)
}

// judgeSpeeds compares the log store in use with the others in r.
func judgeSpeeds(r *Report, inUse string) {
	var own, best *LogSpeed
	for i := range r.LogStores {
		s := &r.LogStores[i]
		s.InUse = s.LogStore == inUse
		if s.InUse {
			own = s
		}
		if s.Doubt == "" && (best == nil || s.MedianMS < best.MedianMS) {
			best = s
		}
	}
	if own == nil {
		return
	}
	if own.unsafe {
		r.add("unsafe-store", ThisMachine, "with its default settings, the log store %s %s", own.LogStore, own.Doubt)
	} else if own.Doubt != "" {
		r.missing("the log store "+own.LogStore, "it "+own.Doubt)
	}
	if own.median() > slowWrite {
		r.add("slow-disk", ThisMachine, "%s takes %v per write", own.LogStore, own.median())
	}
	if best != nil && own.median() > minLatencyToCompare && best.outruns(*own) {
		r.add("faster-store", ThisMachine, "%s takes %v per write, but %s only %v", own.LogStore, own.median(), best.LogStore, best.median())
	}
}

// minLatencyToCompare is the latency below which a faster log store gains little.
const minLatencyToCompare = 2 * time.Millisecond
