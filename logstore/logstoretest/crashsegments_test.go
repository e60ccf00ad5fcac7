//go:build long && unix

package logstoretest

import (
	"cmp"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/logstore"
)

// TestCrashWithSegments is the control for a store with several files.
func TestCrashWithSegments(t *testing.T) {
	skipInCI(t)
	t.Setenv(CrashCutsEnv, cmp.Or(os.Getenv(CrashCutsEnv), "20"))
	Crash(t, serially(openSegmentsOf(1<<20, honest)), FailStop, SafeRestart)
}

// Each of these stores fails only where it changes files.
func TestCrashCatchesInFileChanges(t *testing.T) {
	skipInCI(t)
	for _, mistake := range []crashMistake{
		leavesOldUnsynced, leavesNewUnnamed, refusesEmptyFile, removesTailUpwards, removesHeadFirst,
		removesLoosely, ignoresOldError, trustsNewName, misordersOwnFiles,
	} {
		t.Run(string(mistake), func(t *testing.T) {
			t.Parallel()
			if found := findings(t, serially(openSegmentsOf(256<<10, mistake)), waves(3, 3)); found[cutsPart]+found[tornPart]+found[errorsPart]+found[fullPart]+found[restartPart] == "" {
				t.Error("the store passes")
			}
		})
	}
}

// These stores lose or revive entries without any crash. The rule finds that in small files,
// and the crash kit in files that are too large for the rule.
func TestManyFilesCatches(t *testing.T) {
	skipInCI(t)
	for _, tc := range []struct {
		mistake     crashMistake
		size        int
		rule, crash bool // whether that fails
	}{
		{mistake: honest, size: 1 << 20},
		{mistake: recyclesFiles, size: 64 << 10, rule: true},
		{mistake: recyclesFiles, size: 1 << 20, rule: true},
		{mistake: sortsNumbersAsText, size: 1 << 20, rule: true},
		{mistake: sortsNumbersAsText, size: 10 << 20, crash: true},
	} {
		t.Run(fmt.Sprint(tc.mistake, " ", tc.size), func(t *testing.T) {
			open := openSegmentsOf(tc.size, tc.mistake)
			if tc.crash {
				k := startCrash(t, serially(open))
				k.cutCount, k.seed = 20, 1
				if failures := k.survey(k.faults, cutsPart)[0].Failures; len(failures) != 1 || !strings.Contains(failures[0].Error(), "a dozen files") {
					t.Errorf("got %v, want one failure with a dozen files", failures)
				}
			}
			if err := checkOrdered(open, crashOrder{Rule: filesRule, Dir: t.TempDir(), Limit: patience}, func() {}); (err != nil) != tc.rule {
				t.Errorf("the rule returns %v, want an error: %t", err, tc.rule)
			}
		})
	}
}

const (
	recyclesFiles      crashMistake = "reuses a file of the head without clearing it"
	sortsNumbersAsText crashMistake = "numbers its files, and reads the tenth before the second"
	leavesOldUnsynced  crashMistake = "does not sync the old file if a batch spans two"
	leavesNewUnnamed   crashMistake = "syncs the directory only for its first file"
	refusesEmptyFile   crashMistake = "does not open if a later file is empty"
	removesTailUpwards crashMistake = "removes the files of the tail beginning with the oldest"
	removesHeadFirst   crashMistake = "removes the files of the head before it notes the new first index"
	removesLoosely     crashMistake = "does not sync the directory after it removed files of the tail"
	ignoresOldError    crashMistake = "ignores that the sync of the old file failed"
	misordersOwnFiles  crashMistake = "removes files of the tail in the wrong order, unless it was reopened"
	trustsNewName      crashMistake = "does not sync the directory when it opens with several files"
)

// segments is a log store with files of a fixed size, each named after its first index.
// It is not safe for concurrent use.
type segments struct {
	mistake crashMistake
	dir     string
	size    int
	meta    struct {
		First uint64 // lower entries are deleted
		Keys  map[string][]byte
	}
	files []*segment
	err   error

	reopened bool
}

type segment struct {
	path string
	base uint64
	logs []*raft.Log
	ends []int // of their records
}

func (g *segment) size() int {
	if len(g.ends) == 0 {
		return 0
	}
	return g.ends[len(g.ends)-1]
}

func (g *segment) next() uint64 { return g.base + uint64(len(g.logs)) }

var big = binary.BigEndian

func appendEntry(b []byte, l *raft.Log) []byte {
	body := slices.Concat(big.AppendUint64(nil, l.Term), big.AppendUint32([]byte{byte(l.Type)}, uint32(len(l.Extensions))), l.Extensions, l.Data)
	return append(big.AppendUint32(big.AppendUint32(b, uint32(len(body))), crc32.ChecksumIEEE(body)), body...)
}

// parse adds the valid records at the start of b.
func (g *segment) parse(b []byte) {
	for len(b) > 8 {
		n := int(big.Uint32(b))
		if n == 0 || n > len(b)-8 || crc32.ChecksumIEEE(b[8:8+n]) != big.Uint32(b[4:]) {
			return
		}
		body := b[8 : 8+n]
		data := 13 + big.Uint32(body[9:])
		g.logs = append(g.logs, &raft.Log{Index: g.next(), Term: big.Uint64(body), Type: raft.LogType(body[8]), Extensions: body[13:data], Data: body[data:]})
		g.ends, b = append(g.ends, g.size()+8+n), b[8+n:]
	}
}

// writeAt replaces what a file has from off on.
func writeAt(path string, off int, b []byte) error {
	f, err := os.OpenFile(path, os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	if _, err = f.WriteAt(b, int64(off)); err == nil {
		err = f.Truncate(int64(off + len(b)))
	}
	return errors.Join(err, f.Close())
}

// serial is a monotonic store that takes one call at a time.
type serial struct{ *twisted }

func (serial) IsMonotonic() bool { return true }

func serially(open logstore.Opener) logstore.Opener {
	return func(dir string, o logstore.Options) (logstore.Store, error) {
		s, err := open(dir, o)
		var mu sync.Mutex
		alone := func() func() { mu.Lock(); return mu.Unlock }
		return serial{&twisted{
			first:       func() (uint64, error) { defer alone()(); return s.FirstIndex() },
			last:        func() (uint64, error) { defer alone()(); return s.LastIndex() },
			getLog:      func(i uint64, l *raft.Log) error { defer alone()(); return s.GetLog(i, l) },
			storeLogs:   func(logs []*raft.Log) error { defer alone()(); return s.StoreLogs(logs) },
			deleteRange: func(low, high uint64) error { defer alone()(); return s.DeleteRange(low, high) },
			set:         func(key, value []byte) error { defer alone()(); return s.Set(key, value) },
			setUint64:   func(key []byte, n uint64) error { defer alone()(); return s.SetUint64(key, n) },
			get:         func(key []byte) ([]byte, error) { return s.Get(key) },
			getUint64:   func(key []byte) (uint64, error) { return s.GetUint64(key) },
			close:       func() error { return s.Close() },
		}}, err
	}
}

func openSegmentsOf(size int, m crashMistake) logstore.Opener {
	return func(dir string, _ logstore.Options) (logstore.Store, error) {
		s := &segments{mistake: m, dir: dir, size: size}
		s.meta.Keys = make(map[string][]byte)
		if b, err := os.ReadFile(filepath.Join(dir, "meta")); err == nil {
			if err := json.Unmarshal(b, &s.meta); err != nil {
				return nil, err
			}
		} else if !errors.Is(err, os.ErrNotExist) {
			return nil, err
		}
		names, err := os.ReadDir(dir)
		if err != nil {
			return nil, err
		}
		var paths []string
		for _, name := range names {
			if name.Name()[0] == '0' {
				paths = append(paths, filepath.Join(dir, name.Name()))
			}
		}
		s.reopened = len(paths) > 0
		if m != trustsNewName || len(paths) < 2 {
			if err := syncPath(dir); err != nil {
				return nil, err
			}
		}
		for i, path := range paths {
			if err := s.load(path, i == len(paths)-1); err != nil {
				return nil, err
			}
		}
		if len(s.files) > 0 && s.files[0].base > s.meta.First {
			return nil, errors.New("the first file is missing")
		}
		return s, nil
	}
}

func (s *segments) load(path string, last bool) error {
	g := &segment{path: path}
	name := filepath.Base(path)
	if _, err := fmt.Sscanf(name[strings.Index(name, "-")+1:], "%d", &g.base); err != nil {
		return err
	}
	b, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	g.parse(b)
	if n := len(s.files); n > 0 && s.files[n-1].next() != g.base || n > 0 && len(b) == 0 && s.mistake == refusesEmptyFile {
		return fmt.Errorf("%s does not continue the log", path)
	}
	if s.files = append(s.files, g); !last {
		return nil
	}
	return errors.Join(writeAt(path, 0, b[:g.size()]), syncPath(path))
}

// do runs the steps of a write until one fails, and none after an earlier failure.
func (s *segments) do(steps ...func() error) error {
	for _, step := range steps {
		if s.err == nil {
			s.err = step()
		}
	}
	return s.err
}

func (s *segments) syncDir() error { return syncPath(s.dir) }

func (s *segments) saveMeta() error {
	b, _ := json.Marshal(s.meta)
	path := filepath.Join(s.dir, "meta")
	return s.do(
		func() error { return writeAt(path+".new", 0, b) },
		func() error { return syncPath(path + ".new") },
		func() error { return os.Rename(path+".new", path) },
		s.syncDir)
}

func (s *segments) remove(g *segment) error {
	s.files = slices.DeleteFunc(s.files, func(other *segment) bool { return other == g })
	return s.do(func() error { return os.Remove(g.path) })
}

// removeHead removes the files that have only entries below index.
func (s *segments) removeHead(index uint64) error {
	for s.err == nil && len(s.files) > 0 && s.files[0].next() <= index {
		if s.mistake == recyclesFiles {
			_ = os.Link(s.files[0].path, filepath.Join(s.dir, "spare")) // unless there is one
		}
		_ = s.do(func() error { return s.remove(s.files[0]) }, s.syncDir)
	}
	return s.err
}

func (s *segments) begin(base uint64) error {
	g := &segment{path: filepath.Join(s.dir, fmt.Sprintf("%020d", base)), base: base}
	if s.mistake == sortsNumbersAsText {
		previous := 0
		if n := len(s.files); n > 0 {
			_, _ = fmt.Sscanf(filepath.Base(s.files[n-1].path), "%d", &previous)
		}
		g.path = filepath.Join(s.dir, fmt.Sprintf("0%d-%d", previous+1, base))
	}
	s.files = append(s.files, g)
	if s.mistake == recyclesFiles && os.Rename(filepath.Join(s.dir, "spare"), g.path) == nil {
		return s.syncDir()
	}
	if err := writeAt(g.path, 0, nil); err != nil || s.mistake == leavesNewUnnamed && len(s.files) > 1 {
		return err
	}
	return s.syncDir()
}

func (s *segments) StoreLog(l *raft.Log) error { return s.StoreLogs([]*raft.Log{l}) }

func (s *segments) StoreLogs(logs []*raft.Log) error {
	if last, _ := s.LastIndex(); last == 0 {
		_ = s.removeHead(1 << 62)
		s.meta.First = logs[0].Index
		_ = s.do(s.saveMeta, func() error { return s.begin(logs[0].Index) })
	}
	for len(logs) > 0 && s.err == nil {
		g := s.files[len(s.files)-1]
		if g.size() >= s.size {
			s.err = s.begin(logs[0].Index)
			continue
		}
		var b []byte
		for ; len(logs) > 0 && g.size()+len(b) < s.size; logs = logs[1:] {
			b = appendEntry(b, logs[0])
		}
		var stale []byte
		if s.mistake == recyclesFiles {
			stale, _ = os.ReadFile(g.path)
			stale = stale[min(g.size()+len(b), len(stale)):]
		}
		s.err = writeAt(g.path, g.size(), slices.Concat(b, stale))
		switch g.parse(b); {
		case len(logs) > 0 && s.mistake == leavesOldUnsynced:
		case len(logs) > 0 && s.mistake == ignoresOldError:
			_ = syncPath(g.path)
		default:
			_ = s.do(func() error { return syncPath(g.path) })
		}
	}
	return s.err
}

func (s *segments) DeleteRange(low, high uint64) error {
	if s.err != nil {
		return s.err
	}
	if low <= s.meta.First {
		if s.mistake == removesHeadFirst && high+1 < s.files[len(s.files)-1].next() {
			_ = s.removeHead(high + 1)
		}
		s.meta.First = high + 1
		return s.do(s.saveMeta, func() error { return s.removeHead(high + 1) })
	}
	doomed := slices.DeleteFunc(slices.Clone(s.files), func(g *segment) bool { return g.base < low })
	if s.mistake != removesTailUpwards && (s.mistake != misordersOwnFiles || s.reopened) {
		slices.Reverse(doomed)
	}
	for _, g := range doomed {
		if s.remove(g) == nil && s.mistake != removesLoosely {
			s.err = s.syncDir()
		}
	}
	g := s.files[len(s.files)-1]
	g.logs, g.ends = g.logs[:low-g.base], g.ends[:low-g.base]
	return s.do(func() error { return writeAt(g.path, g.size(), nil) }, func() error { return syncPath(g.path) })
}

func (s *segments) FirstIndex() (uint64, error) {
	if last, _ := s.LastIndex(); last == 0 {
		return 0, nil
	}
	return s.meta.First, nil
}

func (s *segments) LastIndex() (uint64, error) {
	if n := len(s.files); n > 0 && s.files[n-1].next() > s.meta.First {
		return s.files[n-1].next() - 1, nil
	}
	return 0, nil
}

func (s *segments) GetLog(index uint64, l *raft.Log) error {
	for _, g := range s.files {
		if max(g.base, s.meta.First) <= index && index < g.next() {
			*l = *g.logs[index-g.base]
			return nil
		}
	}
	return raft.ErrLogNotFound
}

func (s *segments) Set(key, value []byte) error {
	s.meta.Keys[string(key)] = value
	return s.saveMeta()
}

func (s *segments) Get(key []byte) ([]byte, error) {
	if value, ok := s.meta.Keys[string(key)]; ok {
		return value, nil
	}
	return nil, errors.New("not found")
}

func (s *segments) SetUint64(key []byte, n uint64) error { return s.Set(key, big.AppendUint64(nil, n)) }

func (s *segments) GetUint64(key []byte) (uint64, error) {
	value, err := s.Get(key)
	if err != nil {
		return 0, err
	}
	return big.Uint64(value), nil
}

func (*segments) Close() error { return nil }
