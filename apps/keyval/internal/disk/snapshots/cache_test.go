package snapshots

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/core/command"
	pb "github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/fsm"
)

// countingSink counts the bytes that the state machine has to compress.
type countingSink struct {
	*sink
	missed int
}

func (s *countingSink) CachedBlock(raw []byte) []byte {
	block := s.sink.CachedBlock(raw)
	if block == nil {
		s.missed += len(raw)
	}
	return block
}

func TestSnapshotCompressesOnlyChanges(t *testing.T) {
	const keys, valueSize = 20, 20_000
	for name, from := range map[string]int64{"shared files": 1000, "separate files": shareFrom} {
		t.Run(name, func(t *testing.T) {
			base, state, index := t.TempDir(), fsm.New(), uint64(0)
			s := mustOpenSharing(t, base, from, func(bool) error { return nil })
			apply := func(c *pb.Command) {
				index++
				state.Apply(index, 1, []*pb.Command{c})
			}
			random := rand.NewChaCha8([32]byte{})
			put := func(n int) {
				for key := range n {
					value := make([]byte, valueSize)
					_, _ = random.Read(value[valueSize/2:]) // never fails
					apply(command.Write(command.Put(fmt.Append(nil, key), value)))
				}
			}
			snapshot := func(when string, wantValues int) (id string) {
				t.Helper()
				index++
				_, trans := raft.NewInmemTransport("")
				begun, err := s.Create(1, index, 1, raft.Configuration{}, 1, trans)
				if err != nil {
					t.Fatal(err)
				}
				pinned, counted := state.Snapshot(), &countingSink{sink: begun.(*sink)}
				defer pinned.Release()
				var want bytes.Buffer
				if _, err := pinned.WriteTo(&want); err != nil {
					t.Fatal(err)
				}
				if _, err := pinned.WriteTo(counted); err != nil {
					t.Fatal(err)
				}
				if err := begun.Close(); err != nil {
					t.Fatal(err)
				}
				expectState(t, s, base, begun.ID(), want.Bytes())
				if got := counted.missed / valueSize; got != wantValues {
					t.Errorf("%s: %d values were compressed, want %d", when, got, wantValues)
				}
				return begun.ID()
			}

			apply(command.Configure(&pb.Settings{JournalBytes: new(uint64(0))}))
			put(keys)
			file := filepath.Join(s.dir, snapshot("at first", keys), stateFile)
			data, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			data[len(data)/2] ^= 1
			if err := os.WriteFile(file, data, 0o600); err != nil {
				t.Fatal(err)
			}
			snapshot("after damage", 1)
			put(3)
			snapshot("after updates", 3)
			apply(command.Configure(&pb.Settings{HistoryRevisions: new(uint64(1))}))
			snapshot("after the changes have become keys", 0)
			if err := begin(t, s).Cancel(); err != nil {
				t.Fatal(err)
			}
			snapshot("after a canceled snapshot", 0)
			index++
			if _, err := writeState(s, index, aState{data}); err != nil {
				t.Fatal(err)
			}
			snapshot("after a snapshot from the leader", keys+1)
		})
	}
}
