//go:build long && unix

package logstoretest

import (
	"cmp"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/logstore"
)

// TestCrash is the control: the kit reports nothing for a correct store.
func TestCrash(t *testing.T) {
	t.Setenv(CrashCutsEnv, cmp.Or(os.Getenv(CrashCutsEnv), "10")) // a large diary opens slowly
	Crash(t, openDiary(honest), AtomicVote, FailStop, SafeRestart)
}

// TestCrashDamage is the control for damage: a store that rejects any damaged record.
func TestCrashDamage(t *testing.T) {
	CrashDamage(t, openDiary(opensOnlyWhole))
}

// findings returns what the kit finds with a workload, or else with short logs, in one text for each part.
func findings(t *testing.T, open logstore.Opener, w workload) map[string]string {
	t.Helper()
	k := startCrash(t, open, AtomicVote, FailStop, SafeRestart)
	k.cutCount, k.seed, k.large, k.shrinkTime, k.enough = 60, crashNumber(t, CrashSeedEnv, 1), false, 0, 3
	check := k.faults
	if w != nil {
		k.enough = 1 // a second failure may take long to come
		check = func() {
			e := &explorer{k: k, trials: &simulation{k: k}, common: make(map[string]bool), tried: make(map[string]int)}
			defer e.trials.kill()
			e.explore(w, k.seed, 5*fullCuts*bytesPerCut) // what all workloads get together
		}
	}
	found := make(map[string]string)
	for _, p := range k.survey(check, k.faultParts()...) {
		if len(p.Failures) > 0 {
			found[p.Name] = errors.Join(p.Failures...).Error()
		}
	}
	return found
}

func TestCrashCatches(t *testing.T) {
	skipInCI(t)
	pieces := batches(256 << 10)
	for _, tc := range []struct {
		mistake    crashMistake
		workload   workload
		part, says string
	}{
		{neverSyncs, nil, "", "unsynced writes to diary"},
		{neverSyncsItsName, nil, "", "misses a directory sync for diary, which ext4 hides"},
		{syncsLate, nil, "", "unsynced writes to diary"},
		{deletesInPieces, nil, "", "has a hole"},
		{tearsVotes, nil, votePart, "the candidate of the old one"},
		{keepsItsTail, nil, "", "is lost"},
		{opensOnlyWhole, nil, "", failedToOpen},
		{panicsIfTorn, nil, "", failedToOpen},
		{recoversLoosely, nil, "", "is lost"},
		{ignoresErrors, nil, "", "is lost"},
		{ignoresDirErrors, nil, errorsPart, "misses a directory sync"},
		{triesAgain, nil, "", "is lost"},
		{trustsCache, nil, restartPart, "fix: in Open"},
		{onlySyncsCache, nil, restartPart, "fix: in Open"},
		{goesOn, nil, failStopPart, "accepts a write after one has failed"},
		{writesBehindError, nil, "", "is lost"},
		{ignoresShortWrite, nil, "", "with a short write"},
		{ignoresReadError, nil, errorsPart, "read 1 (diary)"},
		{rewritesInClose, nil, "", ": close, "},
		{exitsClean, nil, "", "unexpectedly with code 0"},
		{syncsFirstPiece, pieces, "", "is lost"},
		{syncsFullPieces, pieces, "", "is lost"},
		{syncsLastPiece, pieces, cutsPart, "is lost"},
		{ignoresFirstPiece, pieces, "", "is lost"},
		{ignoresLastPiece, pieces, "", "is lost"},
		{splitsDeletions, pieces, "", "has a hole"},
	} {
		t.Run(string(tc.mistake), func(t *testing.T) {
			t.Parallel()
			found := findings(t, openDiary(tc.mistake), tc.workload)
			if tc.part == "" {
				found[""] = fmt.Sprint(found)
			} else if len(found) > 1 && (isAdvice(tc.part) || tc.part == restartPart) {
				t.Errorf("got %v, want a broken promise to fail only its own part", found)
			}
			if !strings.Contains(found[tc.part], tc.says) {
				t.Errorf("got %v, want %q in the part %q", found, tc.says, tc.part)
			}
		})
	}
}

// Only a sync that the store omits in Open is one that the guard makes up for.
func TestGuardIsCreditedOnlyWithWhatItPrevents(t *testing.T) {
	skipInCI(t)
	for mistake, want := range map[crashMistake]bool{trustsCache: true, onlySyncsCache: false, leavesMarker: false} {
		t.Run(string(mistake), func(t *testing.T) {
			k := startCrash(t, openDiary(mistake), SafeRestart)
			k.cutCount, k.seed, k.large, k.shrinkTime, k.enough = 60, 1, false, 0, 3
			if mistake == leavesMarker {
				k.enough = 0 // other parts fail first
			}
			var v Verdict
			v.add(1, k.survey(k.faults, restartPart))
			if got := v.Faults(); len(got) != 1 || strings.Contains(got[0].Text, "keyval's guard") != want {
				t.Errorf("got %v, want a fault that mentions the guard: %t", got, want)
			}
		})
	}
}

// A compaction gets its trials without any budget, whatever the seed.
func TestCompactionCatches(t *testing.T) {
	skipInCI(t)
	for _, mistake := range []crashMistake{compacts, overwritesDraft, keepsOldDraft, refusesOldDraft, renamesUnsynced, ignoresDraftError} {
		t.Run(string(mistake), func(t *testing.T) {
			t.Parallel()
			first := startCrash(t, openDiary(mistake))
			for seed := range uint64(3) {
				k := *first
				k.seed, k.shrinkTime, k.enough = seed, 0, 1
				found := k.survey(func() { k.compaction(2) }, k.faultParts()...)
				if (k.failures() == 0) != (mistake == compacts) {
					t.Errorf("seed %d: got %v", seed, found)
				}
			}
		})
	}
}

// The first of these waves ends in a concurrent compaction, and the second leaves one entry.
func TestOnlyATellingCompactionGetsTheTrials(t *testing.T) {
	skipInCI(t)
	k := startCrash(t, openDiary(compacts))
	e := &explorer{k: k, trials: &simulation{k: k}, common: make(map[string]bool), tried: make(map[string]int), large: true, awaiting: true}
	defer e.trials.kill()
	k.survey(func() { e.explore(waves(2, 2), 1, 0) }, cutsPart)
	if !e.awaiting || k.failures() > 0 {
		t.Errorf("got %d failures and awaiting = %t, want the explorer to wait for another compaction", k.failures(), e.awaiting)
	}
}

func TestEverySeedOfScorecardReachesCompaction(t *testing.T) {
	skipInCI(t)
	open := openDiary(keepsOldDraft)
	child := startCrash(t, open).child
	var lines []string
	o := ScorecardOptions{Seeds: 3, Progress: func(line string) { lines = append(lines, line) }, tmp: t.TempDir()}
	j := o.complete().begin(Contestant{Name: "diary", Open: open, Lacks: []string{""}})
	j.child = child
	small, _ := j.parts(true)
	runTasks([]func(){small[1], small[3]}, 2) // each follows the short logs of its seed
	for i, found := range j.seeds[1:] {
		if !slices.ContainsFunc(found, func(p CrashPart) bool { return len(p.Failures) > 0 }) || len(lines) != 2 {
			t.Errorf("seed %d: got %v and the lines %q, want a failure, and a line for each seed", i+2, found, lines)
		}
	}
}

// A diary mistakes damage for the end of its file.
func TestCrashDamageCatches(t *testing.T) {
	k := startCrash(t, openDiary(honest))
	k.cutCount, k.seed = 10, 1
	if got := k.survey(k.flippedBits, damagePart)[0]; !strings.Contains(fmt.Sprint(got.Failures), "is lost") {
		t.Errorf("got %+v, want a loss", got)
	}
}

func TestCrashFailureIsShrunk(t *testing.T) {
	k := startCrash(t, openDiary(ignoresErrors))
	k.cutCount, k.seed, k.large, k.shrinkTime, k.enough = 40, 1, false, time.Hour, 1
	got := fmt.Sprint(k.survey(k.faults, k.faultParts()...))
	if n := strings.Count(got, stepPrefix); n == 0 || n > 8 {
		t.Errorf("got %s, want a failure with up to eight steps", got)
	}
}

func TestCrashSaysThatNoFileChanged(t *testing.T) {
	k := startCrash(t, openDiary(honest))
	k.cutCount = 2
	if got := k.survey(k.faults, cutsPart)[0]; len(got.Failures) > 0 || !strings.Contains(got.Note, "no new file while it appended 2 MiB") {
		t.Errorf("got %+v, want a note and no failure", got)
	}
}

// crashMistake is a bug that a diary can have.
type crashMistake string

const (
	honest            crashMistake = "takes a torn record for the end, and makes no mistake"
	neverSyncs        crashMistake = "never syncs"
	neverSyncsItsName crashMistake = "does not sync the directory in which it made its file"
	syncsLate         crashMistake = "acknowledges before it syncs"
	deletesInPieces   crashMistake = "deletes the tail from its lower end, one entry at a time"
	keepsItsTail      crashMistake = "leaves a torn record where it is and writes behind it"
	opensOnlyWhole    crashMistake = "does not open when a record is torn"
	panicsIfTorn      crashMistake = "panics when a record is torn"
	ignoresErrors     crashMistake = "ignores that a sync failed"
	ignoresDirErrors  crashMistake = "ignores that a directory sync failed"
	triesAgain        crashMistake = "syncs again when a sync failed"
	trustsCache       crashMistake = "does not sync what it finds"
	onlySyncsCache    crashMistake = "syncs what it finds without writing it again"
	goesOn            crashMistake = "writes on after an error"
	writesBehindError crashMistake = "writes on behind a record that the full disk cut short"
	rewritesInClose   crashMistake = "empties its file in Close, and writes it again"
	ignoresShortWrite crashMistake = "does not look at the count of a write"
	ignoresReadError  crashMistake = "takes a failed read for the end of its file"
	recoversLoosely   crashMistake = "does not sync any more once it has found a torn record"
	tearsVotes        crashMistake = "writes a vote in two records"
	syncsFirstPiece   crashMistake = "writes a batch in pieces of 256 entries, and syncs only the first"
	syncsFullPieces   crashMistake = "writes a batch in pieces of 256 entries, and does not sync a shorter one"
	syncsLastPiece    crashMistake = "writes a batch in pieces of 1,000 entries, and syncs only with a shorter one"
	ignoresFirstPiece crashMistake = "writes a batch in pieces of 256 entries, and ignores an error in the first"
	ignoresLastPiece  crashMistake = "writes a batch in pieces of 256 entries, and ignores an error in the last"
	splitsDeletions   crashMistake = "deletes from the lower end, 1,000 entries at a time"
	leavesMarker      crashMistake = "does not open unless it was closed"
	compacts          crashMistake = "compacts, and makes no mistake"
	keepsOldDraft     crashMistake = "compacts, and appends to the draft of an interrupted compaction"
	overwritesDraft   crashMistake = "compacts without a record of the deletion, and does not truncate the draft"
	refusesOldDraft   crashMistake = "compacts, and fails if the draft of an interrupted compaction exists"
	renamesUnsynced   crashMistake = "compacts, and does not sync the draft"
	ignoresDraftError crashMistake = "compacts, and ignores an error in writing the draft"
	exitsClean        crashMistake = "ends the process as if all was well when a write fails"
)

// diary is a log store that records each call in one file. Each record has its length and checksum, and
// the file is replayed when the store is opened.
type diary struct {
	mistake crashMistake

	mu    sync.Mutex
	file  *os.File
	end   int64
	logs  map[uint64]*raft.Log
	keys  map[string][]byte
	term  []byte // of a vote whose candidate has not been set yet
	wrong error  // the first error of a write
	loose bool
}

// diaryRecord is one change.
type diaryRecord struct {
	Logs      []*raft.Log       `json:",omitempty"`
	Low, High uint64            `json:",omitempty"`
	Keys      map[string][]byte `json:",omitempty"`
}

func openDiary(m crashMistake) logstore.Opener {
	return func(dir string, _ logstore.Options) (logstore.Store, error) {
		d := &diary{mistake: m, logs: make(map[uint64]*raft.Log), keys: make(map[string][]byte)}
		var err error
		if m == leavesMarker {
			if err := os.Mkdir(filepath.Join(dir, "diary.open"), 0o700); err != nil {
				return nil, err
			}
		}
		if d.file, err = os.OpenFile(filepath.Join(dir, "diary"), os.O_CREATE|os.O_RDWR, 0o600); err != nil {
			return nil, err
		}
		if m != neverSyncsItsName {
			if err := syncPath(dir); err != nil && m != ignoresDirErrors {
				return nil, errors.Join(err, d.file.Close())
			}
		}
		if err := d.readAll(); err != nil {
			return nil, errors.Join(err, d.file.Close())
		}
		return d, nil
	}
}

func syncPath(path string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	return errors.Join(f.Sync(), f.Close())
}

const diaryHeader = 8

func (d *diary) readAll() error {
	all, err := os.ReadFile(d.file.Name())
	if err != nil && d.mistake != ignoresReadError {
		return err
	}
	if err := d.rewrite(all); err != nil {
		return err
	}
	for len(all) >= diaryHeader {
		size := int(binary.LittleEndian.Uint32(all))
		if size == 0 || size > len(all)-diaryHeader {
			break
		}
		body := all[diaryHeader:][:size]
		whole := crc32.ChecksumIEEE(body) == binary.LittleEndian.Uint32(all[4:])
		var r diaryRecord
		if !whole || json.Unmarshal(body, &r) != nil {
			break
		}
		d.apply(r)
		all = all[diaryHeader+size:]
		d.end += int64(diaryHeader + size)
	}
	d.loose = d.mistake == recoversLoosely && len(all) > 0
	switch {
	case len(all) == 0:
		return nil
	case d.mistake == opensOnlyWhole:
		return errors.New("a record is torn")
	case d.mistake == panicsIfTorn:
		panic("a record is torn")
	case d.mistake == keepsItsTail:
		d.end += int64(len(all))
		return nil
	}
	return errors.Join(d.file.Truncate(d.end), d.file.Sync())
}

// rewrite makes the contents of the file durable, even if its last sync failed.
func (d *diary) rewrite(all []byte) error {
	if d.mistake == trustsCache {
		return nil
	}
	if d.mistake != onlySyncsCache {
		if _, err := d.file.WriteAt(all, 0); err != nil {
			return err
		}
	}
	return d.sync()
}

func (d *diary) apply(r diaryRecord) {
	for _, l := range r.Logs {
		d.logs[l.Index] = l
	}
	for i := r.Low; i <= r.High && r.High > 0; i++ {
		delete(d.logs, i)
	}
	maps.Copy(d.keys, r.Keys)
}

func (d *diary) add(r diaryRecord) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.wrong != nil && d.mistake != goesOn && (d.mistake != writesBehindError || !errors.Is(d.wrong, syscall.ENOSPC)) {
		return d.wrong
	}
	due := strings.HasPrefix(string(d.mistake), "compacts") && r.High > 0 && d.end > 1<<20
	if due && d.mistake == overwritesDraft {
		d.apply(r)
		d.wrong = d.compact()
		return d.wrong
	}
	if d.wrong = d.append(r); d.wrong != nil {
		if d.mistake == exitsClean {
			os.Exit(0) //nolint:revive,gocritic // the deliberate bug
		}
		return d.wrong
	}
	d.apply(r)
	if due {
		d.wrong = d.compact()
	}
	return d.wrong
}

func (r diaryRecord) encode() []byte {
	body, _ := json.Marshal(r) // never fails
	record := binary.LittleEndian.AppendUint32(nil, uint32(len(body)))
	record = binary.LittleEndian.AppendUint32(record, crc32.ChecksumIEEE(body))
	return append(record, body...)
}

// compact replaces the file by one with a single record.
func (d *diary) compact() error {
	path, all := d.file.Name(), diaryRecord{Logs: slices.Collect(maps.Values(d.logs)), Keys: d.keys}.encode()
	flag := cmp.Or(map[crashMistake]int{overwritesDraft: os.O_CREATE, keepsOldDraft: os.O_APPEND, refusesOldDraft: os.O_EXCL}[d.mistake], os.O_TRUNC)
	draft, err := os.OpenFile(path+".new", os.O_CREATE|os.O_WRONLY|flag, 0o600)
	if err != nil {
		return err
	}
	if _, err = draft.Write(all); d.mistake == ignoresDraftError {
		err = nil
	}
	if d.mistake != renamesUnsynced {
		err = errors.Join(err, draft.Sync())
	}
	if err := errors.Join(err, draft.Close()); err != nil {
		return err
	}
	if err := os.Rename(draft.Name(), path); err != nil {
		return err
	}
	file, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	d.file, file = file, d.file
	d.end, err = d.file.Seek(0, io.SeekEnd)
	return errors.Join(err, file.Close(), syncPath(filepath.Dir(path)))
}

func (d *diary) append(r diaryRecord) (err error) {
	record := r.encode()
	if d.mistake == syncsLate {
		if err := d.file.Sync(); err != nil {
			return err
		}
	}
	if d.mistake == ignoresShortWrite {
		_, err = syscall.Pwrite(int(d.file.Fd()), record, d.end)
	} else {
		_, err = d.file.WriteAt(record, d.end)
	}
	if err != nil {
		if d.mistake == writesBehindError {
			d.end, _ = d.file.Seek(0, io.SeekEnd)
		}
		return err
	}
	if err := d.sync(); err != nil {
		return err
	}
	d.end += int64(len(record))
	return nil
}

func (d *diary) sync() error {
	if d.mistake == neverSyncs || d.mistake == syncsLate || d.loose {
		return nil
	}
	err := d.file.Sync()
	switch {
	case d.mistake == ignoresErrors:
		return nil
	case d.mistake == triesAgain && err != nil:
		return d.file.Sync()
	}
	return err
}

func (d *diary) bounds() (first, last uint64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for i := range d.logs {
		if first == 0 || i < first {
			first = i
		}
		last = max(last, i)
	}
	return first, last
}

func (d *diary) FirstIndex() (uint64, error) { first, _ := d.bounds(); return first, nil }
func (d *diary) LastIndex() (uint64, error)  { _, last := d.bounds(); return last, nil }

func (d *diary) GetLog(index uint64, l *raft.Log) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	found, ok := d.logs[index]
	if !ok {
		return raft.ErrLogNotFound
	}
	*l = *found
	return nil
}

func (d *diary) StoreLog(l *raft.Log) error { return d.StoreLogs([]*raft.Log{l}) }

func (d *diary) StoreLogs(ls []*raft.Log) error {
	piece := 256
	if d.mistake == syncsLastPiece {
		piece = 1000
	}
	if !strings.HasPrefix(string(d.mistake), "writes a batch in pieces") || len(ls) <= piece {
		return d.add(diaryRecord{Logs: ls})
	}
	defer func() { d.loose = false }()
	for at := 0; at < len(ls); at += piece {
		logs := ls[at:min(at+piece, len(ls))]
		d.loose = d.mistake == syncsFirstPiece && at > 0 || d.mistake == syncsFullPieces && len(logs) < piece ||
			d.mistake == syncsLastPiece && len(ls)%piece == 0
		err := d.add(diaryRecord{Logs: logs})
		if d.mistake == ignoresFirstPiece && at == 0 || d.mistake == ignoresLastPiece && at+piece >= len(ls) {
			d.wrong = nil
		} else if err != nil {
			return err
		}
	}
	return nil
}

func (d *diary) DeleteRange(low, high uint64) error {
	piece := map[crashMistake]uint64{deletesInPieces: 1, splitsDeletions: 1000}[d.mistake]
	if piece == 0 {
		return d.add(diaryRecord{Low: low, High: high})
	}
	for i := low; i <= high; i += piece {
		if piece == 1 && d.GetLog(i, new(raft.Log)) != nil {
			continue // it lies in a gap
		}
		if err := d.add(diaryRecord{Low: i, High: min(i+piece-1, high)}); err != nil {
			return err
		}
	}
	return nil
}

func (d *diary) Set(key, value []byte) error {
	keys := map[string][]byte{string(key): value}
	if string(key) == voteCand && d.term != nil {
		keys[voteTerm] = d.term
		d.term = nil
	}
	return d.add(diaryRecord{Keys: keys})
}

func (d *diary) SetUint64(key []byte, value uint64) error {
	number := binary.BigEndian.AppendUint64(nil, value)
	if string(key) == voteTerm && d.mistake != tearsVotes {
		d.term = number
		return nil
	}
	return d.Set(key, number)
}

func (d *diary) Get(key []byte) ([]byte, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	value, ok := d.keys[string(key)]
	if !ok {
		return nil, errors.New("not found")
	}
	return value, nil
}

func (d *diary) GetUint64(key []byte) (uint64, error) {
	value, err := d.Get(key)
	if err != nil {
		return 0, err
	}
	return binary.BigEndian.Uint64(value), nil
}

func (d *diary) Close() error {
	if d.mistake == leavesMarker {
		_ = os.Remove(d.file.Name() + ".open") // or the next Open fails
	}
	if d.mistake == rewritesInClose {
		all, err := os.ReadFile(d.file.Name())
		return errors.Join(err, d.file.Truncate(0), d.rewrite(all), d.file.Close())
	}
	return d.file.Close()
}
