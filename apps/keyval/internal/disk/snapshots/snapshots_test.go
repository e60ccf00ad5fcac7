package snapshots

import (
	"bytes"
	"errors"
	"io"
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/hashicorp/raft"
)

// snapshotDir has snapshots of index 5 and 9, the newest last.
func snapshotDir(t *testing.T) (base string, ids []string) {
	t.Helper()
	base = t.TempDir()
	s := mustOpenSnapshots(t, base)
	_, trans := raft.NewInmemTransport("")
	for _, index := range []uint64{5, 9} {
		sink, err := s.Create(1, index, 2, raft.Configuration{Servers: []raft.Server{{ID: "node0", Address: "host:1"}}}, 1, trans)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := io.WriteString(sink, "state"); err != nil {
			t.Fatal(err)
		}
		for range 2 { // as Raft does
			if err := sink.Close(); err != nil {
				t.Fatal(err)
			}
		}
		ids = append(ids, sink.ID())
	}
	return base, ids
}

func mustOpenSnapshots(t *testing.T, base string) raft.SnapshotStore {
	t.Helper()
	s, err := Open(base, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func TestSnapshotWithDamagedMetadata(t *testing.T) {
	for _, tt := range []struct {
		name   string
		damage func([]byte) []byte
		want   string // in the error
	}{
		{"cut off", func(b []byte) []byte { return b[:10] }, "unexpected EOF"},
		{"empty", func([]byte) []byte { return nil }, "EOF"},
		{"another index", func(b []byte) []byte { return bytes.Replace(b, []byte(`"Index":9`), []byte(`"Index":8`), 1) }, "index 8"},
		{"another term", func(b []byte) []byte { return bytes.Replace(b, []byte(`"Term":2`), []byte(`"Term":3`), 1) }, "term 3"},
		{"another member", func(b []byte) []byte { return bytes.Replace(b, []byte("node0"), []byte("node1"), 1) }, "checksum"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			base, ids := snapshotDir(t)
			file := filepath.Join(base, "snapshots", ids[1], "meta.json")
			b, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			if err := os.WriteFile(file, tt.damage(b), 0o600); err != nil {
				t.Fatal(err)
			}
			s := mustOpenSnapshots(t, base)
			metas, err := s.List()
			if err != nil || len(metas) != 2 || metas[0].ID != ids[1] || metas[0].Index != 9 || metas[1].ID != ids[0] {
				t.Fatalf("got %+v, %v; want both, and the damaged one of index 9 first", metas, err)
			}
			if _, _, err := s.Open(ids[1]); err == nil || !strings.Contains(err.Error(), tt.want) || !strings.Contains(err.Error(), ids[1]) {
				t.Errorf("got %v, want an error that names the snapshot and %q", err, tt.want)
			}
			_, rc, err := s.Open(ids[0])
			if err != nil {
				t.Fatal(err)
			}
			if err := rc.Close(); err != nil {
				t.Error(err)
			}
		})
	}
}

// Foreign files and incomplete snapshots are not listed.
func TestIncompleteSnapshotsAreNotListed(t *testing.T) {
	base, ids := snapshotDir(t)
	for _, name := range []string{"2-99-1700000000000.tmp", "lost+found"} {
		if err := os.Mkdir(filepath.Join(base, "snapshots", name), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	metas, err := mustOpenSnapshots(t, base).List()
	if err != nil || len(metas) != 2 || metas[0].ID != ids[1] {
		t.Errorf("got %+v, %v; want two, the newest first", metas, err)
	}
}

// While a large snapshot is written, only the newest one is kept, and it is verified before the
// older one is removed. If it is damaged, the older one stays until there is an intact one again.
func TestRoomForLargeSnapshots(t *testing.T) {
	for _, tt := range []struct {
		name       string
		from       int64
		damaged    bool
		meanwhile  []int // which of the two remain, oldest first
		afterwards []int
	}{
		{"small", 100, false, []int{0, 1}, []int{1}},
		{"large", 6, false, []int{1}, []int{1}},
		{"large, and the newest is damaged", 6, true, []int{0, 1}, []int{1}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			base, ids := snapshotDir(t)
			s := mustOpenSnapshots(t, base).(store)
			s.roomFrom = tt.from
			if tt.damaged {
				if err := os.WriteFile(filepath.Join(base, "snapshots", ids[1], "state.bin"), []byte("stale"), 0o600); err != nil {
					t.Fatal(err)
				}
			}
			sink := begin(t, s)
			if got, want := names(t, base), append(pick(ids, tt.meanwhile), sink.ID()+partial); !equalSets(got, want) {
				t.Errorf("while it is written there are %v, want %v", got, want)
			}
			if err := sink.Close(); err != nil {
				t.Fatal(err)
			}
			if got, want := names(t, base), append(pick(ids, tt.afterwards), sink.ID()); !equalSets(got, want) {
				t.Errorf("afterwards there are %v, want %v", got, want)
			}
		})
	}
}

func pick(ids []string, which []int) (picked []string) {
	for _, i := range which {
		picked = append(picked, ids[i])
	}
	return picked
}

func equalSets(a, b []string) bool {
	return slices.Equal(slices.Sorted(slices.Values(a)), slices.Sorted(slices.Values(b)))
}

// A snapshot that was being removed during a crash does not count as damaged, and is deleted at the
// next start. One with damaged metadata is deleted once a newer one is complete.
func TestInterruptedRemoval(t *testing.T) {
	base, ids := snapshotDir(t)
	dir := filepath.Join(base, "snapshots", ids[0])
	if err := os.Rename(dir, dir+partial); err != nil {
		t.Fatal(err)
	}
	if err := os.Remove(filepath.Join(dir+partial, "meta.json")); err != nil {
		t.Fatal(err)
	}
	all, err := Read(base)
	if err != nil || len(all) != 1 || all[0].Err != nil {
		t.Errorf("got %+v, %v; want the newest alone", all, err)
	}
	s := mustOpenSnapshots(t, base)
	if got := names(t, base); !slices.Equal(got, ids[1:]) {
		t.Errorf("after a start there are %v, want %v", got, ids[1:])
	}
	if err := os.Remove(filepath.Join(base, "snapshots", ids[1], "meta.json")); err != nil {
		t.Fatal(err)
	}
	sink := begin(t, s)
	if err := sink.Close(); err != nil {
		t.Fatal(err)
	}
	if got := names(t, base); !slices.Equal(got, []string{sink.ID()}) {
		t.Errorf("beside a new one there are %v", got)
	}
}

// sharingPair has two snapshots, the newer of which shares most of its state.
func sharingPair(t *testing.T) (s store, base string, ids []string, state aState) {
	t.Helper()
	r := rand.New(rand.NewPCG(1, 2))
	base = t.TempDir()
	s = mustOpenSharing(t, base, 20_000, func(bool) error { return nil })
	s.roomFrom = roomFrom
	for range 200 {
		state = append(state, newBlock(r))
	}
	for index := range uint64(2) {
		id, err := writeState(s, index+1, state)
		if err != nil {
			t.Fatal(err)
		}
		ids = append(ids, id)
		state = slices.Clone(state)
		state[7] = newBlock(r)
	}
	return s, base, ids, state
}

// Unchanged data is not written again.
func TestSharedIsNotWritten(t *testing.T) {
	s, base, _, state := sharingPair(t)
	id, err := writeState(s, 3, state)
	if err != nil {
		t.Fatal(err)
	}
	info, err := os.Stat(filepath.Join(base, "snapshots", id, stateFile))
	if err != nil || info.Size() != int64(len(state[7])) {
		t.Errorf("%d bytes were written, %v; want the %d that changed", info.Size(), err, len(state[7]))
	}
}

// A damaged shared file makes every snapshot that shares it fail with an error. The next snapshot
// does not use it.
func TestSharedFileIsDamaged(t *testing.T) {
	s, base, ids, state := sharingPair(t)
	file := filepath.Join(base, "snapshots", ids[0], stateFile)
	b, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	b[len(b)/2] ^= 1
	if err := os.WriteFile(file, b, 0o600); err != nil {
		t.Fatal(err)
	}
	for _, id := range ids {
		if _, _, err := s.Open(id); err == nil || !strings.Contains(err.Error(), id) {
			t.Errorf("to open %s gives %v, want an error that names it", id, err)
		}
	}
	all, err := Read(base)
	if err != nil || len(all) != 2 || all[0].Err == nil || all[1].Err == nil || !strings.Contains(all[0].Err.Error(), linkSuffix) {
		t.Errorf("got %+v, %v; want two that are damaged, and the newest names the shared file", all, err)
	}
	id, err := writeState(s, 3, state)
	if err != nil {
		t.Fatal(err)
	}
	expectState(t, s, base, id, state.bytes())
}

// The list of parts may be damaged too.
func TestListOfPartsIsDamaged(t *testing.T) {
	for name, damage := range map[string]func([]byte) []byte{
		"a bit":   func(b []byte) []byte { b[len(b)/2] ^= 1; return b },
		"cut off": func(b []byte) []byte { return b[:len(b)/2] },
		"empty":   func([]byte) []byte { return nil },
	} {
		t.Run(name, func(t *testing.T) {
			s, base, ids, state := sharingPair(t)
			file := filepath.Join(base, "snapshots", ids[1], listFile)
			b, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			if err := os.WriteFile(file, damage(b), 0o600); err != nil {
				t.Fatal(err)
			}
			if _, _, err := s.Open(ids[1]); !errors.Is(err, errList) {
				t.Errorf("got %v, want %v", err, errList)
			}
			if all, err := Read(base); err != nil || !errors.Is(all[0].Err, errList) || all[1].Err != nil {
				t.Errorf("got %+v, %v; want that the newest is damaged", all, err)
			}
			id, err := writeState(s, 3, state)
			if err != nil {
				t.Fatal(err)
			}
			expectState(t, s, base, id, state.bytes())
		})
	}
}

// After any bit flip in a snapshot's files, it is either read as it was written or rejected.
func TestAnyBitFlips(t *testing.T) {
	s, base, ids, _ := sharingPair(t)
	_, rc, err := s.Open(ids[1])
	if err != nil {
		t.Fatal(err)
	}
	want, err := io.ReadAll(rc)
	if err := errors.Join(err, rc.Close()); err != nil {
		t.Fatal(err)
	}
	dir := filepath.Join(base, "snapshots", ids[1])
	files, err := filepath.Glob(filepath.Join(dir, "*"))
	if err != nil || len(files) < 5 {
		t.Fatalf("it has %v, %v", files, err)
	}
	r := rand.New(rand.NewPCG(3, 4))
	refused := 0
	for i := range 150 {
		file := files[i%len(files)]
		b, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		at, bit := r.IntN(len(b)), byte(1)<<r.IntN(8)
		b[at] ^= bit
		if err := os.WriteFile(file, b, 0o600); err != nil {
			t.Fatal(err)
		}
		if _, rc, err := s.Open(ids[1]); err != nil {
			refused++
		} else {
			got, err := io.ReadAll(rc)
			if err := errors.Join(err, rc.Close()); err != nil || !bytes.Equal(got, want) {
				t.Errorf("with bit %d of byte %d of %s it is another state: %v", bit, at, filepath.Base(file), err)
			}
		}
		b[at] ^= bit
		if err := os.WriteFile(file, b, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if refused < 50 {
		t.Errorf("only %d of 150 were noticed", refused)
	}
}

func FuzzDecodeParts(f *testing.F) {
	f.Add((&parts{size: 5, files: []string{stateFile}, pieces: []piece{{0, 0, 5, 1}}}).encode())
	f.Add((&parts{files: []string{stateFile, "1-2-3.part"}, pieces: []piece{{1, 9, 5, 1}, {0, 0, 5, 1}}}).encode())
	f.Fuzz(func(t *testing.T, b []byte) {
		if p, err := decodeParts(b); err == nil && !slices.Equal(p.encode(), b) {
			t.Errorf("%x is another list when it is written again", b)
		}
	})
}

// A snapshot from after a purge is not enough if it shares a file from before.
func TestPurge(t *testing.T) {
	s, base, ids, state := sharingPair(t)
	const purge = 2
	if done, err := s.Purge(purge); done || err != nil || !equalSets(names(t, base), ids) {
		t.Fatalf("with an older file in use: got %v, %v and %v, want nothing done", done, err, names(t, base))
	}
	s.Fence(purge)
	id, err := writeState(s, 3, state)
	if err != nil {
		t.Fatal(err)
	}
	if err := os.Mkdir(filepath.Join(s.dir, ids[0]+partial), 0o700); err != nil { // its removal failed
		t.Fatal(err)
	}
	if done, err := s.Purge(purge); !done || err != nil || !equalSets(names(t, base), []string{id}) {
		t.Fatalf("got %v, %v and %v, want only %s", done, err, names(t, base), id)
	}
	if links, _ := filepath.Glob(filepath.Join(s.dir, id, ids[0]+"*")); len(links) > 0 {
		t.Errorf("the snapshot still shares %v", links)
	}
	expectState(t, s, base, id, state.bytes())

	damaged, err := writeState(s, 4, aState{[]byte("small")})
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(s.dir, damaged, stateFile), []byte("smell"), 0o600); err != nil {
		t.Fatal(err)
	}
	if done, err := s.Purge(4); done || err != nil || len(names(t, base)) != 2 {
		t.Errorf("with a damaged snapshot: got %v, %v and %v, want nothing done", done, err, names(t, base))
	}
}

func TestNoSnapshotInPlaceOfVanishedDirectory(t *testing.T) {
	base := filepath.Join(t.TempDir(), "node0")
	if err := os.Mkdir(base, 0o700); err != nil {
		t.Fatal(err)
	}
	s := mustOpenSnapshots(t, base)
	_, trans := raft.NewInmemTransport("")
	for _, step := range []func() error{
		func() error { return os.Rename(base, base+".moved") },
		func() error { return os.Mkdir(base, 0o700) },
	} {
		if err := step(); err != nil {
			t.Fatal(err)
		}
		_, err := s.Create(1, 5, 2, raft.Configuration{}, 1, trans)
		if left, _ := os.ReadDir(base); err == nil || len(left) > 0 {
			t.Fatalf("got %v and the files %v, want an error and none", err, left)
		}
	}
}
