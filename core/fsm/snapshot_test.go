package fsm

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/forkbikash/keyval/core/command"
	pb "github.com/forkbikash/keyval/core/command/commandpb"
)

// smallState has some of everything.
func smallState(t testing.TB) *State {
	t.Helper()
	s := applied(t,
		command.CompactLossless(2),
		command.InitCluster("one"),
		command.SetMember(member("node0", 10, 1)), command.SetMember(member("node1", 11, 1)),
		command.RemoveMember("node1", 0, true),
		command.Write(command.Put([]byte("a"), []byte("1")), command.Put([]byte("empty"), nil)),
		command.Write(command.Put([]byte("a"), []byte("2"))),
		command.Write(command.Put([]byte("\xff\x00"), bytes.Repeat([]byte("long"), 20))),
	)
	shortHistory(t, s)
	applyAll(t, s,
		command.GrantLease(time.Second), command.OpenSession(),
		command.Write(command.PutLeased([]byte("a"), []byte("3"), 1), command.Delete([]byte("empty"))),
		command.InSession(command.Txn(nil, []*pb.Operation{command.Get([]byte("a"))}, nil), 2, 3, 1),
		command.WithKey(command.Noop(), []byte("request"), 5),
	)
	s.Advance(9, 4)
	return s
}

func snapshotOf(t testing.TB, s *State) []byte {
	t.Helper()
	sn := s.Snapshot()
	defer sn.Release()
	var b bytes.Buffer
	if _, err := sn.WriteTo(&b); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

func TestSnapshotRoundTrip(t *testing.T) {
	for name, s := range map[string]*State{"new": New(), "small": smallState(t), "large values": largeState(t)} {
		t.Run(name, func(t *testing.T) {
			first := snapshotOf(t, s)
			restored, err := Restore(bytes.NewReader(first))
			if err != nil {
				t.Fatal(err)
			}
			if got, want := restored.Summary(), s.Summary(); got != want {
				t.Errorf("restored %+v, want %+v", got, want)
			}
			checkInside(t, restored)
			if !bytes.Equal(snapshotOf(t, restored), first) {
				t.Error("the restored state's snapshot differs")
			}
		})
	}
}

// largeState needs several blocks, one of them for a value alone.
func largeState(t testing.TB) *State {
	s := applied(t, command.Configure(&pb.Settings{MaxValueBytes: proto.Uint64(4 << 20)}))
	for i := range 1000 {
		applyAll(t, s, command.Write(command.Put(fmt.Appendf(nil, "key%d", i), bytes.Repeat([]byte{byte(i)}, 1000))))
	}
	incompressible := make([]byte, 3<<20)
	rand.NewChaCha8([32]byte{}).Read(incompressible) //nolint:errcheck // never fails
	applyAll(t, s, command.Write(command.Put([]byte("key5x"), incompressible)), command.Write(command.Put([]byte("last"), nil)))
	shortHistory(t, s)
	return s
}

// Equal states produce equal bytes, however each was reached.
func TestSnapshotsOfEqualStatesAreEqual(t *testing.T) {
	one, other := New(), New()
	pinned := other.Snapshot()
	var batch []*pb.Command
	for i := range 3000 {
		key := fmt.Appendf(nil, "key%d", i*7919%1000)
		c := command.Write(command.Put(key, bytes.Repeat(key, 50)))
		if i%10 == 9 {
			c = command.Write(command.Delete(key))
		}
		applyAll(t, one, c)
		if batch = append(batch, c); len(batch) == 50 {
			applyAll(t, other, batch...)
			batch = nil
		}
		if i == 1500 {
			other = restored(t, other)
		}
	}
	one.Advance(5000, 2)
	other.Advance(5000, 2)
	if !bytes.Equal(snapshotOf(t, one), snapshotOf(t, other)) {
		t.Error("the snapshots differ")
	}
	pinned.Release()
	if !bytes.Equal(snapshotOf(t, one), snapshotOf(t, one)) {
		t.Error("a second snapshot differs")
	}
}

// writerFunc is called between the blocks of a snapshot.
type writerFunc func(p []byte) (int, error)

func (f writerFunc) Write(p []byte) (int, error) { return f(p) }

// While a snapshot is written, every key is changed, deleted and recreated.
func TestSnapshotIsPointInTime(t *testing.T) {
	s := largeState(t)
	want := snapshotOf(t, s)
	sn := s.Snapshot()
	random := rand.New(rand.NewPCG(5, 6))
	churn := func() {
		for range 300 {
			key := fmt.Appendf(nil, "key%d", random.IntN(1200))
			m := command.Put(key, []byte("new"))
			if random.IntN(3) == 0 {
				m = command.Delete(key)
			}
			applyAll(t, s, command.Write(m), command.SetMember(member("node"+string(key[3:4]), random.Uint64(), 1)))
		}
	}
	churn()
	var b bytes.Buffer
	writes := 0
	if _, err := sn.WriteTo(writerFunc(func(p []byte) (int, error) {
		writes++
		churn()
		return b.Write(p)
	})); err != nil {
		t.Fatal(err)
	}
	if writes < 8 {
		t.Errorf("it took only %d writes", writes)
	}
	if !bytes.Equal(b.Bytes(), want) {
		t.Error("the snapshot is not the one of its moment")
	}
	checkInside(t, s)
	sn.Release()
	checkDropped(t, s)
}

// shortHistory makes a state forget all but its newest revision.
func shortHistory(t testing.TB, s *State) {
	t.Helper()
	applyAll(t, s, command.Configure(&pb.Settings{HistoryRevisions: proto.Uint64(1)}))
	for s.history.first < s.history.floor {
		applyAll(t, s)
	}
}

// checkDropped checks that nothing is kept for readers that are gone.
func checkDropped(t *testing.T, s *State) {
	t.Helper()
	shortHistory(t, s)
	checkInside(t, s)
	if left := len(s.pins) + s.space.dead.root.keys; left > 1 || s.history.next-s.history.first > 4 {
		t.Errorf("%d pins, %d deleted keys and %d changes are left", len(s.pins), s.space.dead.root.keys, s.history.next-s.history.first)
	}
}

// Pins of several revisions are released in various orders.
func TestReleaseDropsVersions(t *testing.T) {
	random := rand.New(rand.NewPCG(7, 8))
	for range 20 {
		s := New()
		shortHistory(t, s)
		var snapshots []*Snapshot
		for range 3000 {
			key := fmt.Appendf(nil, "key%d", random.IntN(100))
			m := command.Put(key, []byte("value"))
			if random.IntN(3) == 0 {
				m = command.Delete(key)
			}
			applyAll(t, s, command.Write(m))
			if random.IntN(100) == 0 {
				snapshots = append(snapshots, s.Snapshot(), s.Snapshot())
			}
		}
		for _, i := range random.Perm(len(snapshots)) {
			snapshots[i].Release()
			checkInside(t, s)
		}
		checkDropped(t, s)
	}
}

// Beyond the history, a pin holds one old version of a key, however often it
// changes.
func TestPinKeepsOneVersion(t *testing.T) {
	s := applied(t, command.Write(command.Put([]byte("key"), []byte("first"))))
	shortHistory(t, s)
	sn := s.Snapshot()
	for i := range 100 {
		applyAll(t, s, command.Write(command.Put([]byte("key"), fmt.Append(nil, i))))
	}
	if got := len(sn.pin.saved); got != 1 {
		t.Errorf("the pin keeps %d versions, want 1", got)
	}
	sn.Release()
	checkDropped(t, s)
}

func TestWriteToPassesTheWritersError(t *testing.T) {
	broken := errors.New("broken")
	sn := smallState(t).Snapshot()
	defer sn.Release()
	for calls := range 4 {
		n, err := sn.WriteTo(writerFunc(func(p []byte) (int, error) {
			if calls--; calls < 0 {
				return 0, broken
			}
			return len(p), nil
		}))
		if !errors.Is(err, broken) {
			t.Errorf("WriteTo gave %d, %v", n, err)
		}
	}
	if _, err := sn.WriteTo(writerFunc(func(p []byte) (int, error) { return len(p) - 1, nil })); !errors.Is(err, io.ErrShortWrite) {
		t.Errorf("a short write gave %v", err)
	}
}

// blocks collects the blocks of a snapshot as they are written.
type blocks struct {
	all   map[string]int
	bytes int
}

// Write implements io.Writer. Each call has one whole block.
func (b *blocks) Write(p []byte) (int, error) {
	if !bytes.HasPrefix(p, []byte(snapshotMagic)) && len(p) != blockHeader+int(binary.LittleEndian.Uint32(p[1:])) {
		return 0, fmt.Errorf("%d bytes are no block", len(p))
	}
	b.all[string(p)] = len(p)
	b.bytes += len(p)
	return len(p), nil
}

// Snapshots share all blocks except those with a change, even when keys come and go, so a store can
// deduplicate them.
func TestSnapshotsShareBlocks(t *testing.T) {
	key := func(i int) []byte { return fmt.Appendf(nil, "key/%06d", i) }
	value := func(i int) []byte { return bytes.Repeat(fmt.Appendf(nil, "%x", i*i), 20) }
	s, index := New(), uint64(0)
	apply := func(c *pb.Command) {
		index++
		s.Apply(index, 1, []*pb.Command{c})
	}
	write := func() blocks {
		b := blocks{all: make(map[string]int)}
		sn := s.Snapshot()
		defer sn.Release()
		if _, err := sn.WriteTo(&b); err != nil {
			t.Fatal(err)
		}
		return b
	}
	revisions := uint64(1)
	apply(command.Configure(&pb.Settings{HistoryRevisions: &revisions}))
	for i := range 50_000 {
		apply(command.Write(command.Put(key(i*2), value(i))))
	}
	for name, change := range map[string]*pb.Command{
		"a new value":   command.Write(command.Put(key(50_000), value(1))),
		"a new key":     command.Write(command.Put(key(20_001), value(1))),
		"a deleted key": command.Write(command.Delete(key(70_000))),
	} {
		t.Run(name, func(t *testing.T) {
			before := write()
			apply(change)
			apply(command.Write(command.Put(key(0), value(1)))) // which leaves the change to the keys
			after, written := write(), 0
			for block, size := range after.all {
				if before.all[block] == 0 {
					written += size
				}
			}
			if len(after.all) < 100 || written > after.bytes/20 {
				t.Errorf("%d of %d bytes in %d blocks are new", written, after.bytes, len(after.all))
			}
		})
	}
}
