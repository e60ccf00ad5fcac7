package crashfs

import (
	"fmt"
	"math/rand/v2"
	"path"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

// Op is a kind of disk operation.
type Op int

// The kinds of operation.
const (
	OpWrite   Op = iota // a write, or a change of size
	OpName              // a creation, rename or removal
	OpSync              // fsync or fdatasync of a file
	OpSyncDir           // the same of a directory
	OpRead              // a read that the kernel cannot serve from its cache
	OpLookup            // the same for a name, or the listing of a directory
)

func (op Op) String() string {
	return []string{"write", "directory change", "sync", "directory sync", "read", "lookup"}[op]
}

// Short is the error with which a watcher makes a write take only some of its bytes. Where that
// is impossible, the operation succeeds.
const Short = syscall.Errno(1 << 16)

// Disk is one file system. Its methods may be called from several goroutines.
type Disk struct {
	mu      sync.Mutex
	root    *node
	seq     uint64
	watch   func(op Op, file string) syscall.Errno
	delay   atomic.Int64
	traffic int64
}

// NewDisk returns an empty disk.
func NewDisk() *Disk {
	d := &Disk{}
	d.root = d.newNode(true, 0o755)
	d.root.name = "."
	return d
}

// Watch arranges for f to be called, with the disk locked, before each operation.
// If f returns an error, the operation returns it and writes
// nothing; a sync that fails this way loses the data it should have written. Watch(nil)
// removes the hook.
func (d *Disk) Watch(f func(op Op, file string) syscall.Errno) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.watch = f
}

// Delay makes each sync wait before it takes effect, as on a real disk. Other operations go on meanwhile.
func (d *Disk) Delay(wait time.Duration) { d.delay.Store(int64(wait)) }

// Used returns how many bytes the files take, in whole blocks.
func (d *Disk) Used() int64 {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.used()
}

// Traffic returns the number of bytes that were read or written.
func (d *Disk) Traffic() int64 {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.traffic
}

// SyncAll syncs every file and directory. It cannot save what a failed sync has lost.
func (d *Disk) SyncAll() {
	d.mu.Lock()
	defer d.mu.Unlock()
	(&Image{root: d.root}).visit((*node).sync)
}

// Image returns a snapshot of the disk.
func (d *Disk) Image() *Image {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.ImageLocked()
}

// ImageLocked is Image for use within the function passed to Watch.
func (d *Disk) ImageLocked() *Image {
	c := copier{made: make(map[*node]*node)}
	return &Image{root: c.copy(d.root), seq: d.seq}
}

func (d *Disk) newNode(dir bool, perm uint32) *node {
	n := &node{disk: d, dir: dir, perm: perm, modified: time.Now()}
	if dir {
		n.names, n.keptNames = make(map[string]*node), make(map[string]*node)
	}
	return n
}

func (d *Disk) callWatcher(op Op, file string) syscall.Errno {
	if d.watch == nil {
		return 0
	}
	return d.watch(op, file)
}

func (d *Disk) nextSeq() uint64 {
	d.seq++
	return d.seq
}

func (d *Disk) used() (bytes int64) {
	seen := make(map[*node]bool)
	var visit func(n *node)
	visit = func(n *node) {
		if seen[n] {
			return
		}
		seen[n] = true
		bytes += int64(len(n.now.blocks)) * blockSize
		for _, child := range n.names {
			visit(child)
		}
	}
	visit(d.root)
	return bytes
}

// write returns the number of bytes that it took, which is all of them unless it may be short.
func (d *Disk) write(n *node, data []byte, off int64, mayBeShort bool) (int, syscall.Errno) {
	errno := d.callWatcher(OpWrite, n.name)
	if errno != 0 && errno != Short {
		return 0, errno
	}
	if errno == Short && mayBeShort && len(data) > 1 {
		data = data[:1+rand.New(rand.NewPCG(d.seq, 0)).IntN(len(data)-1)]
	}
	d.traffic += int64(len(data))
	d.change(n, write{off: off, data: slices.Clone(data)})
	return len(data), 0
}

func (d *Disk) resize(n *node, size int64) syscall.Errno {
	if errno := d.callWatcher(OpWrite, n.name); errno != 0 && errno != Short {
		return errno
	}
	d.change(n, write{off: size, resize: true})
	return 0
}

func (d *Disk) change(n *node, w write) {
	w.seq = d.nextSeq()
	w.apply(&n.now)
	n.writes = append(n.writes, w)
	n.modified = time.Now()
}

func (d *Disk) name(dir *node, sets ...binding) { d.nameAt(d.nextSeq(), dir, sets...) }

func (d *Disk) nameAt(seq uint64, dir *node, sets ...binding) {
	change := naming{seq, sets}
	change.apply(dir.names)
	dir.namings = append(dir.namings, change)
	dir.modified = time.Now()
}

func (d *Disk) sync(n *node) syscall.Errno {
	op := OpSync
	if n.dir {
		op = OpSyncDir
	}
	if errno := d.callWatcher(op, n.name); errno != 0 {
		n.lose()
		return errno
	}
	n.sync()
	n.syncedAt = d.seq
	return 0
}

func (d *Disk) create(dir *node, name string, isDir bool, perm uint32) (*node, syscall.Errno) {
	if dir.names[name] != nil {
		return nil, syscall.EEXIST
	}
	if errno := d.callWatcher(OpName, name); errno != 0 {
		return nil, errno
	}
	n := d.newNode(isDir, perm)
	n.links, n.name = 1, name
	d.name(dir, binding{name, n})
	return n, 0
}

func (d *Disk) link(n, dir *node, name string) syscall.Errno {
	if n.dir || n.disk != d {
		return syscall.EPERM
	}
	if dir.names[name] != nil {
		return syscall.EEXIST
	}
	if errno := d.callWatcher(OpName, name); errno != 0 {
		return errno
	}
	n.links++
	d.name(dir, binding{name, n})
	return 0
}

func (d *Disk) remove(dir *node, name string, wantDir bool) syscall.Errno {
	n := dir.names[name]
	switch {
	case n == nil:
		return syscall.ENOENT
	case n.dir && !wantDir:
		return syscall.EISDIR
	case !n.dir && wantDir:
		return syscall.ENOTDIR
	case len(n.names) > 0:
		return syscall.ENOTEMPTY
	}
	if errno := d.callWatcher(OpName, name); errno != 0 {
		return errno
	}
	n.links--
	d.name(dir, binding{name, nil})
	return 0
}

func (d *Disk) rename(from *node, oldName string, to *node, newName string, noReplace bool) syscall.Errno {
	n, replaced := from.names[oldName], to.names[newName]
	switch {
	case n == nil:
		return syscall.ENOENT
	case to.disk != d:
		return syscall.EXDEV
	case n == replaced:
		return 0
	case replaced != nil && noReplace:
		return syscall.EEXIST
	case replaced != nil && replaced.dir != n.dir:
		return syscall.EEXIST
	case replaced != nil && len(replaced.names) > 0:
		return syscall.ENOTEMPTY
	}
	if errno := d.callWatcher(OpName, newName); errno != 0 {
		return errno
	}
	if replaced != nil {
		replaced.links--
	}
	n.name = newName
	if from == to {
		d.name(from, binding{oldName, nil}, binding{newName, n})
		return 0
	}
	// One atomic change across two directories.
	seq := d.nextSeq()
	d.nameAt(seq, to, binding{newName, n})
	d.nameAt(seq, from, binding{oldName, nil})
	from.tie(to)
	to.tie(from)
	return 0
}

func (n *node) tie(other *node) {
	if n.tied == nil {
		n.tied = make(map[*node]bool)
	}
	n.tied[other] = true
}

// flipTries is how many times Flip tries to find a nonzero byte. Preallocated files are
// mostly zeros, and damage there proves little.
const flipTries = 20

// Flip changes one bit somewhere in the files, durably, and returns its location. On a
// disk without files it changes nothing.
func (d *Disk) Flip(rng *rand.Rand) (where string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	files, total := d.files()
	if total == 0 {
		return "nowhere"
	}
	var b [1]byte
	var at located
	for range flipTries {
		at = locate(files, rng.Int64N(total))
		at.node.now.read(b[:], at.off)
		if b[0] != 0 {
			break
		}
	}
	bit := rng.IntN(8)
	b[0] ^= 1 << bit
	at.node.now.write(b[:], at.off)
	at.node.kept.write(b[:], at.off)
	return fmt.Sprintf("bit %d of byte %d of %s", bit, at.off, at.path)
}

// located is a file, or a place in it.
type located struct {
	path string
	node *node
	off  int64
}

// files returns those of the disk in the order of their names, and how many
// bytes they have together, without the preallocated space at their ends.
func (d *Disk) files() (all []located, total int64) {
	var visit func(dir *node, at string)
	visit = func(dir *node, at string) {
		for name, n := range dir.names {
			if n.dir {
				visit(n, path.Join(at, name))
			} else {
				all = append(all, located{path: path.Join(at, name), node: n})
				total += n.now.written()
			}
		}
	}
	visit(d.root, "")
	slices.SortFunc(all, func(a, b located) int {
		if a.path < b.path {
			return -1
		}
		return 1
	})
	return all, total
}

func locate(files []located, off int64) located {
	for _, f := range files {
		if off < f.node.now.written() {
			f.off = off
			return f
		}
		off -= f.node.now.written()
	}
	return located{} // off is beyond all of them
}
