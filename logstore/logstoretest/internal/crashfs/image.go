package crashfs

import (
	"cmp"
	"maps"
	"math/rand/v2"
	"path"
	"slices"
)

// sectorSize is what a disk writes whole.
const sectorSize = 512

// Image is an immutable snapshot of a disk: its durable state and the changes since.
type Image struct {
	root *node
	seq  uint64
}

// Keep selects which unsynced changes survive. The zero value keeps none.
type Keep struct {
	// Until keeps what was written up to this number, see [Image.Pending].
	Until uint64

	// Torn is how many bytes of the write after Until survive.
	Torn int

	// Zeros lets a file grow as if the torn write were complete.
	Zeros bool

	// Names keeps all names, and Data all that was written to files.
	Names, Data bool

	// SyncedNames keeps the name of each file that was synced since it got that name. POSIX
	// does not promise this, but ext4 does it.
	SyncedNames bool

	// Random, if set, keeps a random prefix of the name changes and a random subset of the
	// data sectors.
	Random *rand.Rand
}

// Everything keeps all, as when the system writes it just before the power fails.
var Everything = Keep{Until: 1<<64 - 1}

// Pending is one write that no sync has made durable.
type Pending struct {
	Seq   uint64
	Bytes int // 0 for a change of size or of names
}

// Pending returns the unsynced changes in order.
func (i *Image) Pending() []Pending {
	var all []Pending
	i.visit(func(n *node) {
		for _, w := range n.writes {
			all = append(all, Pending{w.seq, len(w.data)})
		}
		for _, change := range n.namings {
			all = append(all, Pending{Seq: change.seq})
		}
	})
	slices.SortFunc(all, func(a, b Pending) int { return cmp.Compare(a.Seq, b.Seq) })
	return all
}

// Files returns the size of each file that a running process would see, by path.
func (i *Image) Files() map[string]int64 {
	found, _ := (&Disk{root: i.root}).files()
	files := make(map[string]int64, len(found))
	for _, f := range found {
		files[f.path] = f.node.now.written()
	}
	return files
}

// Running returns the disk as the next process would find it if the power stayed on.
// Everything is readable, and nothing more is durable.
func (i *Image) Running() *Disk {
	d := &Disk{seq: i.seq}
	c := copier{made: make(map[*node]*node), disk: d}
	d.root = c.copy(i.root)
	return d
}

// Disk returns the disk as it would be found after a power loss.
func (i *Image) Disk(k Keep) *Disk {
	d := i.Running()
	d.seq = 0
	if k.Random != nil {
		if pending := i.Pending(); len(pending) > 0 {
			k.Until = pending[k.Random.IntN(len(pending))].Seq
		}
	}
	// Visit in a fixed order, so that the random choices are reproducible.
	(&Image{root: d.root}).visit(func(n *node) { k.settle(n) })
	(&Image{root: d.root}).visit(func(n *node) {
		n.syncedAt = 0 // the new disk counts from 0
		for _, child := range n.names {
			child.links++
		}
	})
	return d
}

// settle reduces n to what survives the power loss.
func (k Keep) settle(n *node) {
	for _, w := range n.writes {
		switch {
		case k.Random != nil && !k.Data:
			k.scatter(w, &n.kept)
		case k.Data || w.seq <= k.Until:
			w.apply(&n.kept)
		case w.seq == k.Until+1 && !w.resize && k.Torn > 0:
			n.kept.write(w.data[:min(k.Torn, len(w.data))], w.off)
			if k.Zeros {
				n.kept.size = max(n.kept.size, w.off+int64(len(w.data)))
			}
		}
	}
	n.writes = nil
	for _, change := range n.namings {
		if k.Names || change.seq <= k.Until || k.SyncedNames && change.synced() {
			change.apply(n.keptNames)
		}
	}
	n.namings, n.tied = nil, nil
	n.links = 0
	n.now = n.kept.clone()
	if n.dir {
		n.names = make(map[string]*node, len(n.keptNames))
		maps.Copy(n.names, n.keptNames)
	}
}

// scatter applies each sector of w by chance.
func (k Keep) scatter(w write, c *content) {
	if w.resize {
		if k.Random.IntN(2) == 0 {
			w.apply(c)
		}
		return
	}
	for off, data := w.off, w.data; len(data) > 0; {
		n := min(int(sectorSize-off%sectorSize), len(data))
		if k.Random.IntN(2) == 0 {
			c.write(data[:n], off)
		}
		off += int64(n)
		data = data[n:]
	}
}

// visit calls f for each file and directory that has or had a name, once.
func (i *Image) visit(f func(*node)) {
	seen := make(map[*node]bool)
	var visit func(n *node)
	visit = func(n *node) {
		if n == nil || seen[n] {
			return
		}
		seen[n] = true
		// Collect the children first, because f may drop them.
		next := append(ordered(n.keptNames), ordered(n.names)...)
		for _, change := range n.namings {
			for _, s := range change.sets {
				next = append(next, s.node)
			}
		}
		f(n)
		for _, child := range next {
			visit(child)
		}
	}
	visit(i.root)
}

func ordered(names map[string]*node) []*node {
	keys := make([]string, 0, len(names))
	for name := range names {
		keys = append(keys, name)
	}
	slices.Sort(keys)
	nodes := make([]*node, len(keys))
	for i, name := range keys {
		nodes[i] = names[name]
	}
	return nodes
}

// Unsynced holds the paths of the files that are not durable.
type Unsynced struct {
	Names       []string // the directory entry is not durable
	SyncedNames []string // those of Names that were synced themselves
	Data        []string // some data is not durable
}

// Unsynced returns the files that are not durable.
func (i *Image) Unsynced() (u Unsynced) {
	var visit func(dir *node, at string)
	visit = func(dir *node, at string) {
		for _, name := range slices.Sorted(maps.Keys(dir.names)) {
			n, file := dir.names[name], path.Join(at, name)
			if dir.keptNames[name] != n {
				u.Names = append(u.Names, file)
				if n.syncedAt > 0 {
					u.SyncedNames = append(u.SyncedNames, file)
				}
			}
			if n.dir {
				visit(n, file)
			} else if len(n.writes) > 0 {
				u.Data = append(u.Data, file)
			}
		}
	}
	visit(i.root, "")
	return u
}
