package logstoretest

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/logstore"
)

// A call is one write of Raft's.
type call struct {
	Kind stepKind // stepSnapshot deletes the whole log
	Term uint64
	Seed uint64 // of the entries or the candidate

	Low, High uint64 // the indexes to append or delete
	Snapshot  uint64 // the index of the snapshot behind a compaction, if that leaves a gap
	Size      int
	Layout    layout
}

// A layout says how the entries of a batch differ.
type layout int

const (
	varied  layout = iota // in size, type, extensions and the kind of data
	uniform               // only in their data, so that stale records line up with new ones
	rising                // by one byte each
)

const noiseSize = 8 << 20

// noise is incompressible data from which entries are cut. Most children need only littleNoise,
// which they get much sooner.
var noise, littleNoise = noiseOf(noiseSize), noiseOf(128 << 10)

func noiseOf(size int) func() []byte {
	return sync.OnceValue(func() []byte {
		b := make([]byte, size)
		_, _ = rand.NewChaCha8([32]byte{2}).Read(b) // never fails
		return b
	})
}

func (c call) noise(r *rand.Rand, size int) []byte {
	from := littleNoise()
	if c.Layout != varied || c.Size >= len(from) {
		from = noise()
	}
	return from[r.IntN(len(from)-size):][:size:size]
}

// entry returns an entry of an append. It shares its buffers with others.
func (c call) entry(index uint64) *raft.Log {
	r := rand.New(rand.NewPCG(c.Seed, index))
	l := &raft.Log{Index: index, Term: c.Term, AppendedAt: time.Unix(1_700_000_000, r.Int64N(1e15)).UTC()}
	switch c.Layout {
	case uniform:
		l.Data = c.noise(r, c.Size)
	case rising:
		l.Data = c.noise(r, max(0, c.Size-int(c.High-index)))
	default:
		l.Data = c.noise(r, r.IntN(c.Size+1))
		if r.IntN(3) == 0 {
			l.Extensions = c.noise(r, r.IntN(pick(r, 40, 40, c.Size/2+1)))
		}
		switch r.IntN(16) {
		case 0:
			l.Type, l.Data, l.Extensions = pick(r, raft.LogNoop, raft.LogBarrier), nil, nil
		case 1:
			l.Type = raft.LogConfiguration
		case 2: // it looks like free space, or like erased flash
			l.Data = bytes.Repeat([]byte{pick[byte](r, 0, 0, 0xff)}, len(l.Data))
		}
	}
	return l
}

// candidate returns the address that a vote is for, in the encoding of some transport.
func (c call) candidate() []byte {
	r := rand.New(rand.NewPCG(c.Seed, c.Term))
	return fmt.Appendf(nil, "%d:%s", c.Term, c.noise(r, r.IntN(pick(r, 20, 300))))
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// sumOf returns a checksum of the fields that Raft relies on.
func sumOf(l *raft.Log) (sum uint32) {
	header := make([]byte, 0, 32)
	for _, n := range []uint64{l.Index, l.Term, uint64(l.Type), uint64(len(l.Data))} {
		header = binary.BigEndian.AppendUint64(header, n)
	}
	for _, b := range [][]byte{header, l.Data, l.Extensions} {
		sum = crc32.Update(sum, castagnoli, b)
	}
	return sum
}

// A request is what one step asks of a store. It may cross a process boundary.
type request struct {
	Open  string `json:",omitempty"` // a directory
	Close bool   `json:",omitempty"`

	// Calls are made in order, until one fails. With Beside, the first runs concurrently
	// with the others, which end when it has returned.
	Calls  []call `json:",omitempty"`
	Beside bool   `json:",omitempty"`

	// Read holds the indexes to read, concurrently with the calls if there are any.
	Read []uint64 `json:",omitempty"`
}

// A reply is what the store did.
type reply struct {
	Err       string // of Open or Close
	Monotonic bool
	Results   []result

	Bounds   [][2]uint64 // each pair of FirstIndex and LastIndex that was seen
	Readings []reading
	Votes    *votes // nil if they were not read
	ReadErr  string // of FirstIndex or LastIndex

	Changed uint64 // the index of an entry that the store changed in the caller's memory
}

// A result is the outcome of a call.
type result struct {
	Made      bool   // whether the store was asked to write
	Err       string `json:",omitempty"`
	Low, High uint64 `json:",omitempty"` // of a deletion
}

// A reading is the result of a GetLog.
type reading struct {
	Index   uint64
	Term    uint64 `json:",omitempty"`
	Sum     uint32 `json:",omitempty"`
	Missing bool   `json:",omitempty"` // the error is raft.ErrLogNotFound
	Err     string `json:",omitempty"` // any other
}

type votes struct {
	Term, VoteTerm uint64
	Candidate      []byte
	Errs           [3]string // of reading these, except for "not found"
}

func errorText(err error) string {
	if err == nil {
		return ""
	}
	return cmp.Or(err.Error(), "an error without a text")
}

// A driver makes requests of a store, and judges nothing.
type driver struct {
	open  logstore.Opener
	store logstore.Store

	// together runs functions concurrently.
	together func(...func() error) error
	// alive is called between the calls of a request, which may be hundreds; see lab.
	alive func()

	// held has entries that were stored or read, with their sums. Raft keeps such entries
	// for its state machine and its followers while it makes other calls.
	mu   sync.Mutex
	held map[*raft.Log]reading
}

// do returns an error only for a panic.
func (d *driver) do(q request) (a reply, err error) {
	switch {
	case q.Open != "":
		s, err := d.open(q.Open, logstore.Options{})
		if a.Err = errorText(err); err == nil {
			d.store, d.held, a.Monotonic = s, make(map[*raft.Log]reading), isMonotonic(s)
		}
		return a, nil
	case q.Close:
		s := d.store
		d.store = nil
		return reply{Err: errorText(s.Close())}, nil
	case len(q.Calls) > 0:
		err = d.write(q, &a)
	default:
		d.read(q.Read, &a)
		a.Votes = d.readVotes()
	}
	for l, was := range d.held {
		if sumOf(l) != was.Sum {
			a.Changed = was.Index
		}
		if len(q.Calls) > 0 {
			delete(d.held, l)
		}
	}
	return a, err
}

func (d *driver) hold(l *raft.Log) {
	const most = 64
	d.mu.Lock()
	defer d.mu.Unlock()
	if len(d.held) < most {
		d.held[l] = reading{Index: l.Index, Sum: sumOf(l)}
	}
}

// write makes the calls while two goroutines read, as those that replicate to followers do.
func (d *driver) write(q request, a *reply) error {
	a.Results = make([]result, len(q.Calls))
	done := make(chan struct{})
	// waited reports whether the main calls still run after a pause.
	waited := func(pause time.Duration) bool {
		select {
		case <-done:
			return false
		case <-time.After(pause):
			return true
		}
	}
	main := len(q.Calls)
	if q.Beside {
		main = 1
	}
	began := make(chan struct{})
	begin := sync.OnceFunc(func() { close(began) })
	tasks := []func() error{func() error {
		<-began // or a few calls could all be over before the main one begins
		// The pauses grow, so that a few calls cover a long deletion as well as a short one.
		pause := 20 * time.Microsecond
		for i := main; i < len(q.Calls) && (i < main+2 || waited(pause)); i++ {
			if a.Results[i] = d.call(q.Calls[i]); a.Results[i].Err != "" {
				break
			}
			pause += pause / 3
		}
		return nil
	}}
	seen := make([]reply, min(2, len(q.Read)))
	for i := range seen {
		tasks = append(tasks, func() error {
			const eager = 30 // rounds without a pause
			<-began
			for round := 0; round == 0 || waited(time.Duration(max(0, round-eager))*10*time.Microsecond); round++ {
				var now reply
				d.read(q.Read[i:], &now)
				seen[i].merge(now)
			}
			return nil
		})
	}
	err := d.together(append(tasks, func() error {
		defer close(done)
		defer begin()
		for i, c := range q.Calls[:main] {
			if i > 0 {
				d.alive()
			}
			if c.Kind != stepTerm || i == main-1 { // or the reads would fill a cache before the call that matters
				begin()
			}
			if c.Kind == stepReplace && len(seen) > 0 {
				time.Sleep(20 * time.Microsecond) // for the readers to begin
			}
			if a.Results[i] = d.call(c); a.Results[i].Err != "" {
				break
			}
		}
		return nil
	})...)
	for _, s := range seen {
		a.merge(s)
	}
	return err
}

// merge adds the reads of b that a lacks.
func (a *reply) merge(b reply) {
	a.Bounds, a.Readings, a.ReadErr = union(a.Bounds, b.Bounds), union(a.Readings, b.Readings), cmp.Or(a.ReadErr, b.ReadErr)
}

func union[T comparable](all, more []T) []T {
	for _, v := range more {
		if !slices.Contains(all, v) {
			all = append(all, v)
		}
	}
	return all
}

// call writes as Raft does. Raft reads before it deletes, and gives up if that fails.
func (d *driver) call(c call) result {
	s, r := d.store, result{Low: c.Low, High: c.High}
	var err error
	switch c.Kind {
	case stepAppend:
		var logs []*raft.Log
		for i := c.Low; i <= c.High; i++ {
			logs = append(logs, cloneEntry(c.entry(i)))
		}
		d.hold(logs[len(logs)-1])
		if len(logs) == 1 && c.Seed%4 == 0 {
			return result{Made: true, Err: errorText(s.StoreLog(logs[0]))}
		}
		return result{Made: true, Err: errorText(s.StoreLogs(logs))}
	case stepTerm:
		return result{Made: true, Err: errorText(s.SetUint64([]byte(currentTerm), c.Term))}
	case stepVote:
		if err = s.SetUint64([]byte(voteTerm), c.Term); err == nil {
			err = s.Set([]byte(voteCand), c.candidate())
		}
		return result{Made: true, Err: errorText(err)}
	case stepReplace:
		err = s.GetLog(c.Low, new(raft.Log))
	default:
		if r.Low, err = s.FirstIndex(); err == nil && c.Kind == stepSnapshot {
			r.High, err = s.LastIndex()
		}
	}
	if r.Made = err == nil && r.Low <= r.High && r.Low > 0; r.Made {
		err = s.DeleteRange(r.Low, r.High)
	}
	r.Err = errorText(err)
	return r
}

// read reads the bounds and the entries. It looks at an entry only after it has read some more.
func (d *driver) read(indexes []uint64, a *reply) {
	first, errFirst := d.store.FirstIndex()
	last, errLast := d.store.LastIndex()
	if a.ReadErr = errorText(cmp.Or(errFirst, errLast)); a.ReadErr == "" {
		a.Bounds = [][2]uint64{{first, last}}
	}
	for chunk := range slices.Chunk(indexes, 32) {
		logs, errs := make([]raft.Log, len(chunk)), make([]error, len(chunk))
		for i, index := range chunk {
			errs[i] = d.store.GetLog(index, &logs[i])
		}
		for i, index := range chunk {
			r := reading{Index: index, Missing: errs[i] == raft.ErrLogNotFound} //nolint:errorlint // as Raft does
			if errs[i] == nil {
				r.Term, r.Sum = logs[i].Term, sumOf(&logs[i])
				d.hold(&logs[i])
			} else if !r.Missing {
				r.Err = errorText(errs[i])
			}
			a.Readings = append(a.Readings, r)
		}
	}
}

func (d *driver) readVotes() *votes {
	var v votes
	var errs [3]error
	v.Term, errs[0] = d.store.GetUint64([]byte(currentTerm))
	v.VoteTerm, errs[1] = d.store.GetUint64([]byte(voteTerm))
	v.Candidate, errs[2] = d.store.Get([]byte(voteCand))
	v.Candidate = bytes.Clone(v.Candidate)
	for i, err := range errs {
		if err != nil && wantMiss(err) != nil {
			v.Errs[i] = errorText(err)
		}
	}
	return &v
}

// together runs each of them in a goroutine and returns what went wrong. A
// panic of one is its error.
func together(each ...func() error) error {
	errs := make([]error, len(each))
	var all sync.WaitGroup
	for i, do := range each {
		all.Go(func() {
			defer func() {
				if p := recover(); p != nil {
					errs[i] = panicError(p)
				}
			}()
			errs[i] = do()
		})
	}
	all.Wait()
	return errors.Join(errs...)
}

// togetherOrDie is together for a child, which a panic must end as it would end a node.
func togetherOrDie(each ...func() error) error {
	var all sync.WaitGroup
	for _, do := range each {
		all.Go(func() { _ = do() }) // a driver's tasks return no error
	}
	all.Wait()
	return nil
}
