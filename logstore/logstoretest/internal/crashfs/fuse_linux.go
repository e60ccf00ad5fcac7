package crashfs

import (
	"os"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
)

// cacheSeconds is how long the kernel may cache attributes and names: effectively
// forever, because all changes go through it.
const cacheSeconds = 3600

// tree is the FUSE file system. It holds the nodes by id and the open directory listings.
type tree struct {
	fuse.RawFileSystem

	mu    sync.Mutex
	disks map[string]*Disk
	nodes map[uint64]*known
	ids   map[*node]uint64
	lists map[uint64][]fuse.DirEntry
	next  uint64

	refused string // the last operation that the file system lacks
}

// known is a node that the kernel has looked up, with its lookup count.
type known struct {
	node    *node
	lookups uint64
}

func newTree() *tree {
	return &tree{
		RawFileSystem: fuse.NewDefaultRawFileSystem(),
		disks:         make(map[string]*Disk),
		nodes:         make(map[uint64]*known),
		ids:           make(map[*node]uint64),
		lists:         make(map[uint64][]fuse.DirEntry),
		next:          fuse.FUSE_ROOT_ID,
	}
}

func (*tree) String() string { return "crashfs" }

func (t *tree) attach(name string, d *Disk) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.disks[name] = d
}

// at returns the node and locks its disk. It returns nil for the mount point.
func (t *tree) at(id uint64) (*node, func()) {
	t.mu.Lock()
	k := t.nodes[id]
	t.mu.Unlock()
	if k == nil {
		return nil, func() {}
	}
	k.node.disk.mu.Lock()
	return k.node, k.node.disk.mu.Unlock
}

// peek returns the node without locking its disk.
func (t *tree) peek(id uint64) *node {
	t.mu.Lock()
	defer t.mu.Unlock()
	if k := t.nodes[id]; k != nil {
		return k.node
	}
	return nil
}

// register registers n with the kernel.
func (t *tree) register(n *node, out *fuse.EntryOut) {
	t.mu.Lock()
	defer t.mu.Unlock()
	id, ok := t.ids[n]
	if !ok {
		t.next++
		id = t.next
		t.ids[n] = id
		t.nodes[id] = &known{node: n}
	}
	t.nodes[id].lookups++
	out.NodeId, out.Generation = id, 1
	out.EntryValid, out.AttrValid = cacheSeconds, cacheSeconds
	fill(n, id, &out.Attr)
}

func (t *tree) Forget(id, times uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	k := t.nodes[id]
	if k == nil {
		return
	}
	k.lookups -= min(times, k.lookups)
	if k.lookups == 0 {
		delete(t.nodes, id)
		delete(t.ids, k.node)
	}
}

func fill(n *node, id uint64, a *fuse.Attr) {
	a.Ino, a.Mode, a.Nlink, a.Blksize = id, syscall.S_IFREG|n.perm, n.links, blockSize
	if n.dir {
		a.Mode, a.Nlink = syscall.S_IFDIR|n.perm, 2
	}
	a.Size, a.Blocks = uint64(n.now.size), uint64(len(n.now.blocks))*blockSize/512
	a.Uid, a.Gid = uint32(os.Getuid()), uint32(os.Getgid())
	a.SetTimes(&n.modified, &n.modified, &n.modified)
}

func (t *tree) Lookup(_ <-chan struct{}, header *fuse.InHeader, name string, out *fuse.EntryOut) fuse.Status {
	if header.NodeId == fuse.FUSE_ROOT_ID {
		t.mu.Lock()
		d := t.disks[name]
		t.mu.Unlock()
		if d == nil {
			return fuse.ENOENT
		}
		d.mu.Lock()
		defer d.mu.Unlock()
		t.register(d.root, out)
		return fuse.OK
	}
	dir, unlock := t.at(header.NodeId)
	defer unlock()
	if dir == nil {
		return fuse.ENOENT
	}
	if errno := dir.disk.callWatcher(OpLookup, name); errno != 0 {
		return fuse.Status(errno)
	}
	if dir.names[name] == nil {
		out.EntryValid = cacheSeconds // an entry without a node is a cached miss
		return fuse.OK
	}
	t.register(dir.names[name], out)
	return fuse.OK
}

func (t *tree) GetAttr(_ <-chan struct{}, in *fuse.GetAttrIn, out *fuse.AttrOut) fuse.Status {
	out.AttrValid = cacheSeconds
	if in.NodeId == fuse.FUSE_ROOT_ID {
		fill(&node{dir: true, perm: 0o755, modified: time.Unix(0, 0)}, in.NodeId, &out.Attr)
		return fuse.OK
	}
	n, unlock := t.at(in.NodeId)
	defer unlock()
	if n == nil {
		return fuse.ENOENT
	}
	fill(n, in.NodeId, &out.Attr)
	return fuse.OK
}

func (*tree) Access(<-chan struct{}, *fuse.AccessIn) fuse.Status { return fuse.OK }

func (*tree) StatFs(_ <-chan struct{}, _ *fuse.InHeader, out *fuse.StatfsOut) fuse.Status {
	const plenty = 1 << 24 // blocks; 64 GiB
	out.Bsize, out.Frsize, out.NameLen = blockSize, blockSize, 255
	out.Blocks, out.Bfree, out.Files, out.Ffree = plenty, plenty, plenty, plenty
	out.Bavail = out.Bfree
	return fuse.OK
}

// OpenDir snapshots the listing, so that a caller that removes entries while reading
// misses none.
func (t *tree) OpenDir(_ <-chan struct{}, in *fuse.OpenIn, out *fuse.OpenOut) fuse.Status {
	var list []fuse.DirEntry
	dir, unlock := t.at(in.NodeId)
	defer unlock()
	if dir != nil {
		if errno := dir.disk.callWatcher(OpLookup, dir.name); errno != 0 {
			return fuse.Status(errno)
		}
		for name, n := range dir.names {
			mode := uint32(syscall.S_IFREG)
			if n.dir {
				mode = syscall.S_IFDIR
			}
			list = append(list, fuse.DirEntry{Name: name, Mode: mode})
		}
	}
	slices.SortFunc(list, func(a, b fuse.DirEntry) int {
		if a.Name < b.Name {
			return -1
		}
		return 1
	})
	t.mu.Lock()
	defer t.mu.Unlock()
	t.next++
	out.Fh = t.next
	t.lists[out.Fh] = list
	return fuse.OK
}

func (t *tree) ReadDir(_ <-chan struct{}, in *fuse.ReadIn, out *fuse.DirEntryList) fuse.Status {
	t.mu.Lock()
	defer t.mu.Unlock()
	list := t.lists[in.Fh]
	for i := in.Offset; i < uint64(len(list)); i++ {
		if !out.AddDirEntry(list[i]) {
			break
		}
	}
	return fuse.OK
}

func (t *tree) ReleaseDir(in *fuse.ReleaseIn) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.lists, in.Fh)
}

// Modes of fallocate(2) and flags of renameat2(2).
const (
	keepSize  = 1
	noReplace = 1
)

func (t *tree) Create(_ <-chan struct{}, in *fuse.CreateIn, name string, out *fuse.CreateOut) fuse.Status {
	return t.make(in.NodeId, name, false, in.Mode, &out.EntryOut)
}

func (t *tree) Mkdir(_ <-chan struct{}, in *fuse.MkdirIn, name string, out *fuse.EntryOut) fuse.Status {
	return t.make(in.NodeId, name, true, in.Mode, out)
}

func (t *tree) make(parent uint64, name string, isDir bool, mode uint32, out *fuse.EntryOut) fuse.Status {
	dir, unlock := t.at(parent)
	defer unlock()
	if dir == nil {
		return fuse.EPERM // beside the disks
	}
	n, errno := dir.disk.create(dir, name, isDir, mode&0o777)
	if errno == 0 {
		t.register(n, out)
	}
	return fuse.Status(errno)
}

func (t *tree) Link(_ <-chan struct{}, in *fuse.LinkIn, name string, out *fuse.EntryOut) fuse.Status {
	n := t.peek(in.Oldnodeid)
	dir, unlock := t.at(in.NodeId)
	defer unlock()
	if dir == nil || n == nil {
		return fuse.EPERM
	}
	errno := dir.disk.link(n, dir, name)
	if errno == 0 {
		t.register(n, out)
	}
	return fuse.Status(errno)
}

func (t *tree) Symlink(<-chan struct{}, *fuse.InHeader, string, string, *fuse.EntryOut) fuse.Status {
	return t.refuse("symbolic links", fuse.ENOTSUP)
}

func (t *tree) Mknod(<-chan struct{}, *fuse.MknodIn, string, *fuse.EntryOut) fuse.Status {
	return t.refuse("sockets and other special files", fuse.ENOTSUP)
}

func (t *tree) refuse(what string, status fuse.Status) fuse.Status {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.refused = what
	return status
}

func (t *tree) Unlink(_ <-chan struct{}, in *fuse.InHeader, name string) fuse.Status {
	return t.remove(in.NodeId, name, false)
}

func (t *tree) Rmdir(_ <-chan struct{}, in *fuse.InHeader, name string) fuse.Status {
	return t.remove(in.NodeId, name, true)
}

func (t *tree) remove(parent uint64, name string, isDir bool) fuse.Status {
	dir, unlock := t.at(parent)
	defer unlock()
	if dir == nil {
		return fuse.EPERM
	}
	return fuse.Status(dir.disk.remove(dir, name, isDir))
}

func (t *tree) Rename(_ <-chan struct{}, in *fuse.RenameIn, oldName, newName string) fuse.Status {
	to := t.peek(in.Newdir)
	from, unlock := t.at(in.NodeId)
	defer unlock()
	if from == nil || to == nil {
		return fuse.EPERM
	}
	if in.Flags&^noReplace != 0 {
		return t.refuse("the exchange of two names", fuse.EINVAL)
	}
	return fuse.Status(from.disk.rename(from, oldName, to, newName, in.Flags&noReplace != 0))
}

func (t *tree) SetAttr(_ <-chan struct{}, in *fuse.SetAttrIn, out *fuse.AttrOut) fuse.Status {
	n, unlock := t.at(in.NodeId)
	defer unlock()
	if n == nil {
		return fuse.EPERM
	}
	if size, ok := in.GetSize(); ok {
		if errno := n.disk.resize(n, int64(size)); errno != 0 {
			return fuse.Status(errno)
		}
	}
	if mode, ok := in.GetMode(); ok {
		n.perm = mode & 0o777
	}
	if at, ok := in.GetMTime(); ok {
		n.modified = at
	} else {
		n.modified = time.Now()
	}
	out.AttrValid = cacheSeconds
	fill(n, in.NodeId, &out.Attr)
	return fuse.OK
}

// Open is called only once. After ENOSYS the kernel opens and closes files by itself, and
// keeps its cache of them.
func (*tree) Open(<-chan struct{}, *fuse.OpenIn, *fuse.OpenOut) fuse.Status { return fuse.ENOSYS }

// Flush is also called only once: closing a file has nothing to write.
func (*tree) Flush(<-chan struct{}, *fuse.FlushIn) fuse.Status { return fuse.ENOSYS }

func (*tree) Release(<-chan struct{}, *fuse.ReleaseIn) {}

func (t *tree) Read(_ <-chan struct{}, in *fuse.ReadIn, buf []byte) (fuse.ReadResult, fuse.Status) {
	n, unlock := t.at(in.NodeId)
	defer unlock()
	if n == nil {
		return nil, fuse.EIO
	}
	if errno := n.disk.callWatcher(OpRead, n.name); errno != 0 {
		return nil, fuse.Status(errno)
	}
	buf = buf[:n.now.read(buf, int64(in.Offset))]
	n.disk.traffic += int64(len(buf))
	return fuse.ReadResultData(buf), fuse.OK
}

func (t *tree) Write(_ <-chan struct{}, in *fuse.WriteIn, data []byte) (uint32, fuse.Status) {
	n, unlock := t.at(in.NodeId)
	defer unlock()
	if n == nil {
		return 0, fuse.EIO
	}
	// The kernel ignores a short count when it writes back a mapped page.
	written, errno := n.disk.write(n, data, int64(in.Offset), in.WriteFlags&fuse.WRITE_CACHE == 0)
	return uint32(written), fuse.Status(errno)
}

func (t *tree) Fallocate(_ <-chan struct{}, in *fuse.FallocateIn) fuse.Status {
	n, unlock := t.at(in.NodeId)
	defer unlock()
	if n == nil {
		return fuse.EIO
	}
	if in.Mode&^keepSize != 0 {
		return fuse.Status(syscall.EOPNOTSUPP)
	}
	size := n.now.size
	if in.Mode&keepSize == 0 {
		size = max(size, int64(in.Offset+in.Length))
	}
	return fuse.Status(n.disk.resize(n, size))
}

func (t *tree) Fsync(_ <-chan struct{}, in *fuse.FsyncIn) fuse.Status { return t.sync(in.NodeId) }

func (t *tree) FsyncDir(_ <-chan struct{}, in *fuse.FsyncIn) fuse.Status { return t.sync(in.NodeId) }

func (t *tree) sync(id uint64) fuse.Status {
	if n := t.peek(id); n != nil {
		time.Sleep(time.Duration(n.disk.delay.Load()))
	}
	n, unlock := t.at(id)
	defer unlock()
	if n == nil {
		return fuse.OK // the mount point
	}
	return fuse.Status(n.disk.sync(n))
}
