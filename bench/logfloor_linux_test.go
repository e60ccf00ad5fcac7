//go:build long

package bench

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"
	"sync"
	"syscall"
	"testing"
	"time"
	"unsafe"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/apps/keyval/app"
	"github.com/forkbikash/keyval/logstore"
	"github.com/forkbikash/keyval/storage/memstore"
)

// BenchmarkLogFloor compares the wal log store with two minimal ones. For an append, they do only what
// every durable store must: write one checksummed record into previously written space, and sync once.
// They keep the log in memory and recover nothing, so no store that writes in the same way can be
// faster. The stores alternate. Ratios are to wal in the same round, and the median of all rounds is
// reported.
func BenchmarkLogFloor(b *testing.B) {
	plugs := app.Builtin()
	plugs.LogStores["overwritten"] = floorOpener(0)
	plugs.LogStores["direct"] = floorOpener(syscall.O_DIRECT | syscall.O_DSYNC)
	stores := []string{"wal", "overwritten", "direct"}
	for _, entries := range []int{1, 64} {
		b.Run(fmt.Sprintf("append/entries=%d", entries), func(b *testing.B) { floorAppends(b, plugs, stores, entries) })
	}
	for _, clients := range []int{1, 64} {
		b.Run(fmt.Sprintf("commit/clients=%d", clients), func(b *testing.B) { floorCommits(b, plugs, stores, clients) })
	}
}

// floorAppends stores batches of 256-byte entries.
func floorAppends(b *testing.B, plugs app.Plugs, names []string, entries int) {
	stores := make([]logstore.Store, len(names))
	for i, name := range names {
		s, err := plugs.LogStores[name](b.TempDir(), logstore.Options{})
		if err != nil {
			b.Fatal(err)
		}
		defer s.Close() //nolint:errcheck // every entry is synced
		stores[i] = s
	}
	took := make([][]float64, len(names))
	logs := make([]*raft.Log, entries)
	for next, turn := uint64(1), 0; b.Loop(); turn++ {
		for i := range logs {
			logs[i] = &raft.Log{Index: next, Term: 1, Data: make([]byte, 256)}
			next++
		}
		for k := range stores {
			i := (turn + k) % len(stores)
			began := time.Now()
			if err := stores[i].StoreLogs(logs); err != nil {
				b.Fatal(err)
			}
			took[i] = append(took[i], microseconds(time.Since(began)))
		}
	}
	reportBeside(b, names, took, "p50-µs")
}

// floorCommits writes to three-node clusters, alternating between them every fraction of a second.
func floorCommits(b *testing.B, plugs app.Plugs, names []string, clients int) {
	clusters := make([]*cluster, len(names))
	for i, name := range names {
		c, err := start(b.TempDir(), plugs, setup{store: name, transport: "tcp", nodes: 3, clients: clients, value: 128})
		if err != nil {
			b.Fatal(err)
		}
		defer c.close() //nolint:errcheck // the measurement is complete
		clusters[i] = c
	}
	writes := make([][]float64, len(names))
	for turn := 0; b.Loop(); turn++ {
		for k := range clusters {
			i := (turn + k) % len(clusters)
			m, err := clusters[i].write(times(100 * clients))
			if err != nil {
				b.Fatal(err)
			}
			writes[i] = append(writes[i], m.perSecond())
		}
	}
	reportBeside(b, names, writes, "writes/s")
}

func reportBeside(b *testing.B, names []string, all [][]float64, unit string) {
	b.ReportMetric(0, "ns/op")
	for i, name := range names {
		ratios := make([]float64, len(all[i]))
		for turn, got := range all[i] {
			ratios[turn] = got / all[0][turn]
		}
		b.ReportMetric(median(all[i]), name+"-"+unit)
		b.ReportMetric(median(ratios), name+"-ratio")
	}
}

// floorStore keeps the log in memory, and writes only what a durable store must.
type floorStore struct {
	logstore.Store
	flags int

	mu    sync.Mutex
	file  *os.File
	at    int64
	block []byte // with O_DIRECT: aligned, and starts with the contents of the file's last block
}

const (
	floorRoom  = 64 << 20
	floorBlock = 4096
)

// floorOpener opens stores whose file has these flags. The file is synced after each write, unless the
// flags make writes synchronous.
func floorOpener(flags int) logstore.Opener {
	return func(dir string, o logstore.Options) (logstore.Store, error) {
		mem, err := memstore.Open(dir, o)
		if err != nil {
			return nil, err
		}
		path := filepath.Join(dir, "segment")
		if err := os.WriteFile(path, make([]byte, floorRoom), 0o600); err != nil {
			return nil, err
		}
		f, err := os.OpenFile(path, os.O_RDWR|flags, 0)
		if err != nil {
			return nil, err
		}
		return &floorStore{Store: mem, flags: flags, file: f, block: aligned(1 << 20)}, f.Sync()
	}
}

func aligned(size int) []byte {
	b := make([]byte, size+floorBlock)
	return b[floorBlock-int(uintptr(unsafe.Pointer(&b[0]))%floorBlock):][:size]
}

func (s *floorStore) StoreLog(l *raft.Log) error { return s.StoreLogs([]*raft.Log{l}) }

func (s *floorStore) StoreLogs(logs []*raft.Log) error {
	var record []byte
	for _, l := range logs {
		record = binary.LittleEndian.AppendUint64(record, l.Index)
		record = binary.LittleEndian.AppendUint64(record, l.Term)
		record = binary.LittleEndian.AppendUint32(record, uint32(len(l.Data)))
		record = append(append(record, l.Data...), l.Extensions...)
	}
	if err := s.write(record); err != nil {
		return err
	}
	return s.Store.StoreLogs(logs)
}

func (s *floorStore) Set(key, value []byte) error {
	if err := s.write(value); err != nil {
		return err
	}
	return s.Store.Set(key, value)
}

func (s *floorStore) SetUint64(key []byte, value uint64) error {
	if err := s.write(binary.LittleEndian.AppendUint64(nil, value)); err != nil {
		return err
	}
	return s.Store.SetUint64(key, value)
}

func (s *floorStore) write(record []byte) error {
	record = binary.LittleEndian.AppendUint32(record, crc32.Checksum(record, crc32.MakeTable(crc32.Castagnoli)))
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.at+int64(len(record))+floorBlock > floorRoom {
		s.at = 0
	}
	at := s.at
	s.at += int64(len(record))
	if s.flags == 0 {
		return writeSynced(s.file, record, at)
	}
	begin := int(at % floorBlock)
	end := begin + copy(s.block[begin:], record)
	whole := (end + floorBlock - 1) / floorBlock * floorBlock
	if _, err := s.file.WriteAt(s.block[:whole], at-int64(begin)); err != nil {
		return err
	}
	copy(s.block, s.block[end/floorBlock*floorBlock:][:floorBlock])
	return nil
}

func (s *floorStore) Close() error {
	if err := s.Store.Close(); err != nil {
		return err
	}
	return s.file.Close()
}
