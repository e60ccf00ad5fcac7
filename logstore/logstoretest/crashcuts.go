package logstoretest

import (
	"fmt"
	"math/rand/v2"
	"sync"
	"syscall"

	"github.com/forkbikash/keyval/logstore/logstoretest/internal/crashfs"
)

// crashMoment is a point at which the power could fail.
type crashMoment struct {
	image        *crashfs.Image
	acked, begun int
	why          momentKind
}

type momentKind string

const (
	beforeSync  momentKind = "cut before a sync"
	afterAck    momentKind = "cut after an acknowledgement"
	beforeWrite momentKind = "cut before a write"
	beforeName  momentKind = "cut before a directory change"
)

// crashRecorder records the moments of a run. It reads the run's progress while the disk
// is locked, so the two stay consistent.
type crashRecorder struct {
	disk *crashfs.Disk
	rng  *rand.Rand
	want int
	only momentKind // "" for all

	mu           sync.Mutex
	acked, begun int
	moments      []crashMoment
}

func (r *crashRecorder) watch(op crashfs.Op) syscall.Errno {
	r.mu.Lock()
	defer r.mu.Unlock()
	switch {
	case op == crashfs.OpSync, op == crashfs.OpSyncDir:
		r.take(beforeSync, r.disk.ImageLocked)
	case r.rng.IntN(6) == 0:
		r.take(beforeWrite, r.disk.ImageLocked)
	}
	return 0
}

func (r *crashRecorder) take(why momentKind, image func() *crashfs.Image) {
	if len(r.moments) < r.want && (r.only == "" || r.only == why) {
		r.moments = append(r.moments, crashMoment{image(), r.acked, r.begun, why})
	}
}

// receive handles a report and returns whether enough moments are recorded.
func (r *crashRecorder) receive(n crashReport) bool {
	r.note(n)
	if n.Event == crashAcks {
		// Don't hold r.mu here: the holder of the disk lock may be waiting for it. The
		// child is waiting for our reply, and any background sync only adds to the image.
		image := r.disk.Image()
		r.mu.Lock()
		r.take(afterAck, func() *crashfs.Image { return image })
		r.mu.Unlock()
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.moments) >= r.want
}

func (r *crashRecorder) note(n crashReport) {
	r.mu.Lock()
	defer r.mu.Unlock()
	switch n.Event {
	case crashBegins:
		r.begun = n.Op + 1
	case crashAcks:
		r.acked = n.Op + 1
	}
}

// record runs the script of seed until there are want moments.
func (k *crashKit) record(seed uint64, want int, only momentKind) ([]crashMoment, error) {
	disk := crashfs.NewDisk()
	r := &crashRecorder{disk: disk, rng: rand.New(rand.NewPCG(seed, 3)), want: want, only: only}
	disk.Watch(r.watch)
	err := k.session(func(s *crashSession) error {
		return s.healthy(disk, crashOrder{Seed: seed, Ops: 20 * want, Promises: k.promises}, r.receive)
	})
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.moments, err
}

// roundCuts bounds the cuts of one run, so that its images fit in memory.
const roundCuts = 100

// cuts cuts the power at every sync, after every acknowledgement and at some writes.
func (k *crashKit) cuts() (failures []error) {
	for round := 0; round*roundCuts < k.cutCount; round++ {
		seed := k.seed + uint64(round)
		moments, err := k.record(seed, min(roundCuts, k.cutCount-round*roundCuts), "")
		if err != nil {
			return append(failures, err)
		}
		rng := rand.New(rand.NewPCG(seed, 4))
		var trials []crashTrial
		for _, m := range moments {
			trials = append(trials, m.trials(seed, rng)...)
			if k.promises&SafeRestart != 0 && m.why == beforeSync {
				trials = append(trials, crashTrial{
					image: m.image, label: "killed before a sync, restarted",
					order: crashOrder{Seed: seed, Acked: m.acked, Begun: m.begun, Restart: true},
				})
			}
		}
		failures = append(failures, k.try(trials)...)
	}
	return failures
}

// trials returns the states a power cut at m may leave: the synced data, and sometimes
// more. The synced data does not change between syncs, so at a write only the larger
// states are worth checking.
func (m crashMoment) trials(seed uint64, rng *rand.Rand) (all []crashTrial) {
	add := func(left string, keep crashfs.Keep, scatter uint64) {
		all = append(all, crashTrial{
			image: m.image, keep: keep, scatter: scatter,
			order: crashOrder{Seed: seed, Acked: m.acked, Begun: m.begun},
			label: fmt.Sprintf("%s, %s", m.why, left),
		})
	}
	partial := max(1, rng.Uint64())
	if m.why == beforeWrite {
		add("some unsynced data lost", crashfs.Keep{}, partial)
		return all
	}
	add("all unsynced data lost", crashfs.Keep{}, 0)
	if len(m.image.Pending()) == 0 {
		return all
	}
	switch rng.IntN(4) {
	case 0:
		add("no data lost", crashfs.Everything, 0)
	case 1:
		add("some unsynced data lost", crashfs.Keep{}, partial)
	}
	return all
}

// tornWrites cuts the last write before a sync, where all before it survives.
func (k *crashKit) tornWrites() (failures []error) {
	seed := k.seed + 1_000
	rng := rand.New(rand.NewPCG(seed, 6))
	places := min(max(8, k.cutCount/5), 100)
	writes := max(5, k.cutCount/100)
	moments, err := k.record(seed, 8*writes, beforeSync)
	if err != nil {
		return []error{err}
	}
	rng.Shuffle(len(moments), func(i, j int) { moments[i], moments[j] = moments[j], moments[i] })
	var trials []crashTrial
	for _, m := range moments {
		last, ok := lastWrite(m.image)
		if !ok || writes == 0 {
			continue
		}
		writes--
		for _, torn := range tornAt(rng, last.Bytes, places) {
			trials = append(trials, crashTrial{
				image: m.image, keep: crashfs.Keep{Until: last.Seq - 1, Torn: torn},
				order: crashOrder{Seed: seed, Acked: m.acked, Begun: m.begun},
				label: fmt.Sprintf("last write torn at %d of %d bytes", torn, last.Bytes),
			})
		}
	}
	return k.try(trials)
}

func lastWrite(i *crashfs.Image) (last crashfs.Pending, ok bool) {
	for _, p := range i.Pending() {
		if p.Bytes > 1 {
			last, ok = p, true
		}
	}
	return last, ok
}

// tornAt returns every place at which size bytes can be torn, or as many as
// allowed, among them the first and the last.
func tornAt(rng *rand.Rand, size, places int) (at []int) {
	if size-1 <= places {
		for i := 1; i < size; i++ {
			at = append(at, i)
		}
		return at
	}
	at = append(at, 1, size-1)
	for len(at) < places {
		at = append(at, 1+rng.IntN(size-1))
	}
	return at
}
