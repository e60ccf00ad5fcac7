package snapshots

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime"
	"testing"

	"github.com/hashicorp/raft"
)

func begin(t *testing.T, s raft.SnapshotStore) raft.SnapshotSink {
	t.Helper()
	_, trans := raft.NewInmemTransport("")
	sink, err := s.Create(1, 12, 2, raft.Configuration{}, 1, trans)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := io.WriteString(sink, "a part"); err != nil {
		t.Fatal(err)
	}
	return sink
}

func names(t *testing.T, base string) (names []string) {
	t.Helper()
	entries, err := os.ReadDir(filepath.Join(base, "snapshots"))
	if err != nil {
		t.Fatal(err)
	}
	for _, e := range entries {
		names = append(names, e.Name())
	}
	return names
}

// An unfinished snapshot is removed: immediately if writing failed, and at the next start if the node
// was killed.
func TestPartialSnapshots(t *testing.T) {
	base, whole := snapshotDir(t)
	failed := begin(t, mustOpenSnapshots(t, base)).(*sink)
	// As on a full disk, the buffered data cannot be written.
	if err := os.RemoveAll(filepath.Join(failed.dir, "meta.json")); err != nil {
		t.Fatal(err)
	}
	if err := os.Mkdir(filepath.Join(failed.dir, "meta.json"), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := failed.Close(); err == nil {
		t.Error("a snapshot without metadata was finished")
	}
	if got := names(t, base); len(got) != len(whole) {
		t.Errorf("after a snapshot that failed there are %v, want %v", got, whole)
	}
	begin(t, mustOpenSnapshots(t, base)) // and the node is killed
	mustOpenSnapshots(t, base)
	if got := names(t, base); len(got) != len(whole) {
		t.Errorf("after a start there are %v, want %v", got, whole)
	}
}

// Snapshots hold all keys and values, so like the log they are private to their owner.
func TestSnapshotsArePrivate(t *testing.T) {
	if runtime.GOOS == "windows" {
		t.Skip("files have no such modes on Windows")
	}
	base, ids := snapshotDir(t)
	check := func(when string) {
		t.Helper()
		err := filepath.WalkDir(filepath.Join(base, "snapshots"), func(path string, e fs.DirEntry, err error) error {
			if err != nil {
				return err
			}
			info, err := e.Info()
			if err == nil && info.Mode().Perm()&0o077 != 0 {
				t.Errorf("%s: %s has mode %v", when, path, info.Mode())
			}
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	check("new")
	if err := os.Chmod(filepath.Join(base, "snapshots", ids[0], "state.bin"), 0o644); err != nil {
		t.Fatal(err)
	}
	mustOpenSnapshots(t, base)
	check("of an older release")
}

// mustOpenSharing opens snapshots that share files from the given size on.
func mustOpenSharing(t *testing.T, base string, from int64, note func(bool) error) store {
	t.Helper()
	opened, err := OpenShared(base, slog.New(slog.DiscardHandler), note)
	if err != nil {
		t.Fatal(err)
	}
	s := opened.(store)
	s.shareFrom, s.roomFrom = from, from
	return s
}

// aState is made of blocks, as the state machine writes them.
type aState [][]byte

func (s aState) bytes() []byte { return bytes.Join(s, nil) }

// newBlock returns a unique block.
func newBlock(r *rand.Rand) []byte {
	b := make([]byte, 100+r.IntN(900))
	for i := range b {
		b[i] = byte(r.Uint32())
	}
	return b
}

func writeState(s raft.SnapshotStore, index uint64, state aState) (string, error) {
	_, trans := raft.NewInmemTransport("")
	sink, err := s.Create(1, index, 2, raft.Configuration{Servers: []raft.Server{{ID: "node0", Address: "host:1"}}}, 1, trans)
	if err != nil {
		return "", err
	}
	for _, b := range state {
		if _, err := sink.Write(b); err != nil {
			return "", fmt.Errorf("%w, %v", err, sink.Cancel())
		}
	}
	return sink.ID(), sink.Close()
}

// expectState reads a snapshot both as a running node and as a stopped one.
func expectState(t *testing.T, s store, base, id string, want []byte) {
	t.Helper()
	meta, rc, err := s.Open(id)
	if err != nil {
		t.Fatal(err)
	}
	got, err := io.ReadAll(rc)
	if err != nil || !bytes.Equal(got, want) || meta.Size != int64(len(want)) {
		t.Fatalf("%s has %d bytes, says %d, %v; want %d", id, len(got), meta.Size, err, len(want))
	}
	if err := rc.Close(); err != nil {
		t.Error(err)
	}
	all, err := Read(base)
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range all {
		if f.ID != id {
			continue
		}
		file, err := f.State()
		if f.Err != nil || err != nil || f.Size != int64(len(want)) {
			t.Fatalf("%s has %d bytes, %v, %v", id, f.Size, f.Err, err)
		}
		if got, err := io.ReadAll(file); err != nil || !bytes.Equal(got, want) {
			t.Fatalf("%s is another state in its file: %v", id, err)
		}
		if err := file.Close(); err != nil {
			t.Error(err)
		}
		return
	}
	t.Fatalf("%s is not there", id)
}

// sizes returns the total size of the files below dir, each counted once, and their number.
func sizes(t *testing.T, dir string) (total int64, files int) {
	t.Helper()
	var seen []os.FileInfo
	found, err := filepath.Glob(filepath.Join(dir, "*", "*"))
	if err != nil {
		t.Fatal(err)
	}
next:
	for _, name := range found {
		info, err := os.Stat(name)
		if err != nil {
			t.Fatal(err)
		}
		for _, other := range seen {
			if os.SameFile(info, other) {
				continue next
			}
		}
		seen = append(seen, info)
		total += info.Size()
	}
	return total, len(seen)
}

// States that change a little or a lot, grow and shrink, are read back as written, and the unused
// part of their files is bounded.
func TestSharedSnapshots(t *testing.T) {
	for seed := range uint64(4) {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			r := rand.New(rand.NewPCG(seed, 0))
			base, marked := t.TempDir(), false
			s := mustOpenSharing(t, base, 20_000, func(shared bool) error { marked = shared; return nil })
			var state aState
			for range 200 {
				state = append(state, newBlock(r))
			}
			before := []byte(nil)
			last := ""
			for i := range uint64(20) {
				id, err := writeState(s, i+1, state)
				if err != nil {
					t.Fatal(err)
				}
				expectState(t, s, base, id, state.bytes())
				if last != "" {
					expectState(t, s, base, last, before)
				}
				p, err := readParts(filepath.Join(base, "snapshots", id))
				if err != nil || p != nil && !marked {
					t.Fatalf("parts %v, %v, and the directory is marked: %v", p != nil, err, marked)
				}
				size := int64(len(state.bytes()))
				all, files := sizes(t, filepath.Join(base, "snapshots"))
				if most := (size+int64(len(before)))*neededOf/needed + 40_000; all > most || files > 2*maxFiles+8 {
					t.Errorf("a state of %d bytes takes %d in %d files, want at most %d", size, all, files, most)
				}
				last, before = id, state.bytes()
				for range 1 + r.IntN(2) {
					state = changed(r, state)
				}
			}
		})
	}
}

// changed returns the state with part of it replaced.
func changed(r *rand.Rand, s aState) aState {
	next := append(aState(nil), s...)
	switch r.IntN(8) {
	case 0: // all
		for i := range next {
			next[i] = newBlock(r)
		}
	case 1: // shrink a lot
		next = next[:max(10, len(next)/2)]
	case 2: // grow a lot
		for range 100 {
			next = append(next, newBlock(r))
		}
	case 3: // no change
	default:
		for range 1 + r.IntN(8) {
			next[r.IntN(len(next))] = newBlock(r)
		}
	}
	return next
}

// A large snapshot in one file is verified by its index. Damage to the state is still found, and
// damage to the index is harmless.
func TestOpenByIndex(t *testing.T) {
	for file, wantErr := range map[string]bool{stateFile: true, indexFile: false} {
		base, r := t.TempDir(), rand.New(rand.NewPCG(1, 2))
		s, whole := mustOpenSharing(t, base, 1, func(bool) error { return nil }), aState{newBlock(r), newBlock(r)}
		id, err := writeState(s, 5, whole)
		if err != nil {
			t.Fatal(err)
		}
		_, rc, err := s.Open(id)
		if _, byIndex := rc.(*state); err != nil || !byIndex || rc.Close() != nil {
			t.Fatalf("got a %T and %v, want the pieces of the index", rc, err)
		}
		name := filepath.Join(s.dir, id, file)
		b, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		b[len(b)/2] ^= 1
		if err := os.WriteFile(name, b, 0o600); err != nil {
			t.Fatal(err)
		}
		if !wantErr {
			expectState(t, s, base, id, whole.bytes())
		} else if _, _, err := s.Open(id); err == nil {
			t.Errorf("a snapshot with a damaged %s was opened", file)
		}
	}
}

// A change between two of the largest values is one block, which is larger than a piece.
func TestBlockLargerThanAPiece(t *testing.T) {
	base := t.TempDir()
	s := mustOpenSharing(t, base, shareFrom, func(bool) error { return nil })
	state := aState{[]byte("header"), bytes.Repeat([]byte("0123456"), maxPieceSize/7+100)}
	for index := range uint64(2) { // the second shares the pieces of the first
		id, err := writeState(s, index+1, state)
		if err != nil {
			t.Fatal(err)
		}
		if index > 0 {
			expectState(t, s, base, id, state.bytes())
		}
	}
}

// failedSync is a sink whose last step, the sync after the rename, fails after it has called during.
type failedSync struct {
	raft.SnapshotSink
	during func()
}

func (s failedSync) Close() error {
	if err := s.SnapshotSink.Close(); err != nil {
		return err
	}
	s.during()
	return errors.New("sync failed")
}

// A snapshot is removed if its last sync fails, so until then it must not replace the older ones.
func TestUnsyncedSnapshotReplacesNone(t *testing.T) {
	for name, cleanUp := range map[string]func(store) error{
		"purge":     func(s store) error { _, err := s.Purge(10); return err },
		"make room": store.makeRoom,
	} {
		t.Run(name, func(t *testing.T) {
			base := t.TempDir()
			s := mustOpenSnapshots(t, base).(store)
			_, olderErr := writeState(s, 1, stateAt(1))
			id, err := writeState(s, 2, stateAt(2))
			if err := errors.Join(olderErr, err); err != nil {
				t.Fatal(err)
			}
			next := begin(t, s).(*sink)
			next.SnapshotSink = failedSync{next.SnapshotSink, func() {
				if err := cleanUp(s); err != nil {
					t.Error(err)
				}
			}}
			if next.Close() == nil {
				t.Fatal("Close succeeded, want an error")
			}
			expectState(t, s, base, id, stateAt(2).bytes())
		})
	}
}
