package archive

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/internal/base/lazyregexp"
)

// A folder holds the objects of one run, from one base to the next.
type folder struct {
	cluster, id string
	parent      string // empty if the folder began a timeline
	fork        uint64 // the parent's last entry that belongs to this folder's timeline

	objects []*object
	notes   []note
}

func folderID(run string, number int) string { return fmt.Sprintf("%s_%06d", run, number) }

func (f *folder) run() string {
	run, _, _ := strings.Cut(f.id, "_")
	return run
}

// runTimeLayout is the format of the time with which a run's id begins.
const runTimeLayout = "20060102T150405"

// started returns when the folder's run began, by the archiver's clock.
func (f *folder) started() int64 {
	text, _, _ := strings.Cut(f.id, "-")
	t, _ := time.Parse(runTimeLayout, text) // any other id counts as the oldest
	return t.UnixMilli()
}

// isWholeRun reports whether the folder is from an earlier release, which wrote one for all bases of a run.
func (f *folder) isWholeRun() bool { return f.id == f.run() }

func (f *folder) key() string { return f.cluster + "/" + f.id }

func (f *folder) bases() []*object { return filter(f.objects, func(o *object) bool { return o.base }) }

func (f *folder) name() string {
	if f.parent == "" {
		return f.key()
	}
	return fmt.Sprintf("%s/%s.%s.%d", f.cluster, f.id, f.parent, f.fork)
}

// A cluster's id may begin with a node's, which can have dots and colons, but not only dots.
var folderPattern = lazyregexp.New(`^(\.*[\w:-][\w.:-]*)/([\w-]+)(?:\.([\w-]+)\.(\d+))?$`)

// parseFolder returns nil for a name that no archiver has written.
func parseFolder(name string) *folder {
	m := folderPattern().FindStringSubmatch(name)
	if m == nil {
		return nil
	}
	f := &folder{cluster: m[1], id: m[2], parent: m[3]}
	f.fork, _ = strconv.ParseUint(m[4], 10, 64) // the comparison finds an error
	if f.name() != name {
		return nil
	}
	return f
}

// An object is a base or a segment, as its name describes it. Times are in Unix milliseconds. A base
// counts as an empty segment at its index.
type object struct {
	folder      *folder
	after, last uint64 // it has the entries in (after, last]
	revision    int64  // after the last entry, or unknownRevision
	// The times of the first and the last entry. An empty segment repeats the time before it.
	firstTime, lastTime int64
	until               int64  // the log up to last has all writes that were acknowledged before then
	hash                uint64 // of a segment's entry at last, or of a base's recipients
	crc                 uint32 // CRC-32 of a base, after encryption
	base, purge         bool
	// precedes is 0, or an earlier time than until at which the log had already gone on: see [markAhead].
	precedes int64
}

const unknownRevision = -1

func (o *object) name() string { return o.folder.name() + "/" + o.file() }

func (o *object) file() string {
	if o.base {
		return fmt.Sprintf("%012d_%d_%d_%016x_%08x.base", o.last, o.revision, o.until, o.hash, o.crc)
	}
	kind := "log"
	if o.purge {
		kind = "purge"
	}
	return fmt.Sprintf("%012d_%012d_%d_%d_%d_%d_%016x.%s", o.after, o.last, o.revision, o.firstTime, o.lastTime, o.until, o.hash, kind)
}

func (o *object) hasEntries() bool { return o.last > o.after }

// parseObject returns nil for a name that no archiver has written.
func parseObject(f *folder, file string) *object {
	fields, kind, _ := strings.Cut(strings.ReplaceAll(file, "_", " "), ".")
	o := &object{folder: f, base: kind == "base", purge: kind == "purge"}
	var err error
	if o.base {
		_, err = fmt.Sscanf(fields, "%d %d %d %x %x", &o.last, &o.revision, &o.until, &o.hash, &o.crc)
		o.after = o.last
	} else {
		_, err = fmt.Sscanf(fields, "%d %d %d %d %d %d %x", &o.after, &o.last, &o.revision, &o.firstTime, &o.lastTime, &o.until, &o.hash)
	}
	if err != nil || o.after > o.last || o.file() != file {
		return nil
	}
	return o
}
