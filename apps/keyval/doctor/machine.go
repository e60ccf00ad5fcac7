package doctor

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/datadir"
	"github.com/forkbikash/keyval/storage"
)

// A Machine is where a node has its data, or is to have it.
type Machine struct {
	// Dir is the data directory, or an empty one.
	Dir string
	// LogStores are those whose speed is compared.
	LogStores map[string]storage.Opener
	// LogStore is the one that a new node takes.
	LogStore string
}

// ErrNoDirectory says that there is nothing to look at.
var ErrNoDirectory = errors.New("no such directory")

// Examine adds what is wrong there. A node may run on it meanwhile.
func (m Machine) Examine(ctx context.Context, r *Report) error {
	type looked struct {
		Report
		logDir string
		err    error
	}
	done := make(chan looked, 1)
	go func() { // which is left behind where the disk hangs
		var l looked
		l.logDir, l.err = m.look(&l.Report)
		done <- l
	}()
	select {
	case l := <-done:
		r.Findings, r.Unknown = append(r.Findings, l.Findings...), append(r.Unknown, l.Unknown...)
		if l.err == nil {
			m.judgeLogStores(ctx, r, l.logDir)
		}
		return l.err
	case <-time.After(hangs):
		r.add("disk-hangs", ThisMachine, "%s could not be read within %v", m.Dir, hangs)
		return nil
	}
}

// look finds what there is to see without writing, and where the log is.
func (m Machine) look(r *Report) (logDir string, err error) {
	info, err := os.Stat(m.Dir)
	if err != nil || !info.IsDir() {
		return "", fmt.Errorf("%s: %w: specify a node's data directory, or the empty directory that it will use", m.Dir, ErrNoDirectory)
	}
	logDir = m.Dir
	var snapshots int64
	if d, err := datadir.Look(m.Dir); err == nil {
		logDir = d.LogDir()
		old, err := d.OldLogs()
		if err != nil {
			r.missing("whether there are logs from before a migration", err.Error())
		}
		for _, dir := range old {
			r.add("old-log", ThisMachine, "%s is the log from before a migration", dir)
		}
		snapshots, _ = datadir.Size(d.SnapshotsDir()) // which may not be there yet
	} else if datadir.Marked(m.Dir) {
		r.missing("which node the data directory belongs to", err.Error())
	}
	judgeFiles(r, m.Dir, info)
	surroundingsOf(logDir, uint64(max(snapshots, 0))).judge(r, logDir)
	return logDir, nil
}

// surroundings are what the system tells of the place where a log is.
type surroundings struct {
	free, needed uint64 // bytes; needed is 0 where free is not known
	fileSystem   fileSystem
	clockIsFree  bool // nobody keeps it right
}

// fileSystem is one that a log should not be on. The zero value is any other.
type fileSystem struct{ code, name string }

func surroundingsOf(logDir string, snapshots uint64) surroundings {
	s := surroundings{fileSystem: fileSystemOf(logDir), clockIsFree: clockIsFree()}
	if free := datadir.Free(logDir); free != nil {
		s.free, s.needed = *free, datadir.Needed(snapshots)
	}
	return s
}

func (s surroundings) judge(r *Report, logDir string) {
	if s.free < s.needed {
		r.add("shortage", ThisMachine, "the disk of %s has %s left, and the log and the next snapshot may need %s", logDir, size(s.free), size(s.needed))
		r.Findings[len(r.Findings)-1].Remedy = "free up disk space: a node exits when its disk is full"
	}
	if s.fileSystem.code != "" {
		r.add(s.fileSystem.code, ThisMachine, "%s is on %s", logDir, s.fileSystem.name)
	}
	if s.clockIsFree {
		r.add("clock-free", ThisMachine, "no time service synchronizes its clock")
	}
}

// maxFiles bounds how many files of a directory are looked at.
const maxFiles = 10_000

// judgeFiles looks at who may read the files, and whose they are. One of each kind is told.
func judgeFiles(r *Report, dir string, info fs.FileInfo) {
	l := fileLook{r: r, owner: ownerOf(info), left: maxFiles, told: make(map[string]bool)}
	if err := l.walk(dir, mayEnter(info)); err != nil {
		r.missing("who may read the data", err.Error()+": run this as the user that runs keyval")
	}
}

type fileLook struct {
	r     *Report
	owner int // of the directory; -1 where files have none
	left  int
	told  map[string]bool
}

// mayEnter says whether others than the owner reach what is in a directory.
func mayEnter(info fs.FileInfo) bool { return info.Mode().Perm()&0o011 != 0 }

func (l *fileLook) walk(dir string, open bool) error {
	entries, err := os.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil // a node that runs removes files
	}
	if err != nil {
		return err
	}
	for _, e := range entries {
		info, err := e.Info()
		if l.left--; err != nil || l.left < 0 || e.Name() == "lost+found" {
			continue
		}
		path := filepath.Join(dir, e.Name())
		if owner := ownerOf(info); owner != l.owner {
			l.tell("wrong-owner", "%s belongs to the user %d, and the directory to %d", path, owner, l.owner)
		}
		if info.IsDir() {
			if err := l.walk(path, open && mayEnter(info)); err != nil {
				return err
			}
			continue
		}
		if !open || !info.Mode().IsRegular() || info.Mode().Perm()&0o044 == 0 || l.owner < 0 {
			continue
		}
		if filepath.Base(dir) == filepath.Base(datadir.SecurityDir("")) {
			l.tell("secrets-readable", "others can read %s", path)
		} else {
			l.tell("data-readable", "others can read %s", path)
		}
	}
	return nil
}

func (l *fileLook) tell(code, format string, args ...any) {
	if !l.told[code] {
		l.told[code] = true
		l.r.add(code, ThisMachine, format, args...)
	}
}

func (m Machine) judgeLogStores(ctx context.Context, r *Report, logDir string) {
	const what = "how fast the disk is"
	if d, err := datadir.Look(m.Dir); err == nil {
		m.LogStore = d.Marker().LogStore
	}
	if free := datadir.Free(logDir); free != nil && *free < leastToTry {
		r.missing(what, "not enough free space to measure it")
		return
	}
	place, err := beside(m.Dir, logDir)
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
	var own, best *LogSpeed
	for i := range speeds {
		s := &speeds[i]
		s.InUse = s.LogStore == m.LogStore
		if s.InUse {
			own = s
		}
		if best == nil || s.MedianMS < best.MedianMS {
			best = s
		}
	}
	if own == nil {
		return
	}
	if own.median() > slow {
		r.add("slow-disk", ThisMachine, "%s takes %v per write", own.LogStore, own.median())
	}
	if own.median() > worthIt && 2*best.MedianMS <= own.MedianMS {
		r.add("faster-store", ThisMachine, "%s takes %v per write, and %s %v", own.LogStore, own.median(), best.LogStore, best.median())
	}
}

// worthIt is what nobody gains much by halving.
const worthIt = 2 * time.Millisecond
