package logstoretest

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/logstore/logstoretest/internal/crashfs"
)

// crashPlan is a script whose operations the kit chooses. The first must be stepOpen.
type crashPlan []crashStep

// crashStep is one operation of a plan.
type crashStep struct {
	Kind stepKind

	// An append has Count entries. Those whose index is a multiple of Every, or else all,
	// have at least Size bytes. The others are tiny.
	Count, Size, Every int `json:",omitempty"`

	// Low and High are the bounds of a deletion.
	Low, High uint64 `json:",omitempty"`

	// cut asks for power cuts in the step even if the store begins no new file there.
	cut bool
}

type stepKind int

const (
	stepOpen stepKind = iota
	stepTerm
	stepVote
	stepAppend
	stepDelete
)

func appending(count, size int) crashStep {
	return crashStep{Kind: stepAppend, Count: count, Size: size}
}

func deletion(low, high uint64) crashStep { return crashStep{Kind: stepDelete, Low: low, High: high} }

// withCuts returns the steps, marked for power cuts.
func withCuts(steps ...crashStep) crashPlan {
	for i := range steps {
		steps[i].cut = true
	}
	return steps
}

// openingPlan creates a store with a term and a vote, which no later step may lose.
func openingPlan() crashPlan { return crashPlan{{Kind: stepOpen}, {Kind: stepTerm}, {Kind: stepVote}} }

func (c *crashScript) planned(step crashStep) crashOp {
	switch step.Kind {
	case stepTerm:
		return c.raiseTerm()
	case stepVote:
		return c.castVote()
	case stepAppend:
		return c.append(step.Count, func(index uint64) *raft.Log {
			size := step.Size
			if step.Every > 0 && index%uint64(step.Every) != 0 {
				size = 16
			}
			size += c.rng.IntN(size/2 + 1)
			at := c.rng.IntN(noiseSize - size)
			return &raft.Log{Index: index, Term: c.term, Data: noise()[at : at+size : at+size], AppendedAt: time.Unix(1_700_000_000, int64(index)).UTC()}
		})
	case stepDelete:
		c.term++
		c.next1 = c.state.last + 10 // as after a snapshot from the leader
		which := "head"
		if step.High == c.state.last {
			which = "tail"
		}
		return c.remove(which, step.Low, step.High)
	default:
		return crashOp{what: "reopening"}
	}
}

const noiseSize = 4 << 20

// noise is incompressible data that large entries share, because every check rebuilds the
// expected log.
var noise = sync.OnceValue(func() []byte {
	b := make([]byte, noiseSize)
	_, _ = rand.NewChaCha8([32]byte{2}).Read(b) // never fails
	return b
})

// crashJob is a run and the disk on which it begins.
type crashJob struct {
	crashOrder
	start *crashfs.Image // nil for an empty disk
	known int            // the number of operations that an earlier run has recorded
}

func (j crashJob) disk() *crashfs.Disk {
	if j.start == nil {
		return crashfs.NewDisk()
	}
	return j.start.Disk(crashfs.Everything)
}

func (k *crashKit) plannedJob(parts ...crashPlan) crashJob {
	plan := slices.Concat(parts...)
	return crashJob{crashOrder: crashOrder{Seed: k.seed, Plan: plan, Ops: len(plan)}}
}

// checkpoint is a store after an acknowledged operation of a plan. Several runs can continue
// from it.
type checkpoint struct {
	order crashOrder
	image *crashfs.Image
}

// then returns the run that opens the store again and takes these steps.
func (c checkpoint) then(steps ...crashStep) crashJob {
	done := c.order.Acked
	plan := slices.Concat(c.order.Plan[:done], steps)
	return crashJob{crashOrder{Seed: c.order.Seed, Plan: plan, From: done, Ops: len(plan)}, c.image, done}
}

// replayed returns the same run from its first operation. The store then has the state in
// memory that the earlier operations left, and whatever they did not sync.
func (j crashJob) replayed() crashJob {
	j.From, j.start = 0, nil
	return j
}

func (c checkpoint) state() *crashState {
	s, _, _ := crashStates(c.order)
	return s
}

// planRecorder records the moments of a plan's steps that are marked for cuts, and of those
// in which the store changes files.
type planRecorder struct {
	job  crashJob
	disk *crashfs.Disk
	rng  *rand.Rand

	moments []crashMoment
	changes []fileChange
	end     checkpoint // after the last operation
	earlier checkpoint // after the one before it
	last    []crashMoment
	files   fileTracker

	mu           sync.Mutex // held while the disk is locked
	acked, begun int
	current      []crashMoment
	offered      int
}

// fileChange is an append in which a store began to fill another file. A store that rotates
// in the background may have created the file during the previous operation.
type fileChange struct {
	op     int
	before checkpoint // before the previous operation
}

// stepMoments bounds the moments of one step, which may span hundreds of small files.
const stepMoments = 12

func (r *planRecorder) watch(op crashfs.Op) syscall.Errno {
	r.mu.Lock()
	defer r.mu.Unlock()
	if op == crashfs.OpWrite || r.begun <= r.job.known {
		return 0
	}
	at := len(r.current)
	if r.offered++; at < stepMoments {
		r.current = append(r.current, crashMoment{})
	} else if at = r.rng.IntN(r.offered); at >= stepMoments { // reservoir sampling
		return 0
	}
	why := beforeSync
	if op == crashfs.OpName {
		why = beforeName
	}
	r.current[at] = crashMoment{r.disk.ImageLocked(), r.acked, r.begun, why}
	return 0
}

func (r *planRecorder) receive(n crashReport) {
	r.mu.Lock()
	switch n.Event {
	case crashOpened:
		r.current, r.offered = nil, 0
	case crashBegins:
		r.begun = n.Op + 1
	case crashAcks:
		r.acked = n.Op + 1
	}
	r.mu.Unlock()
	if n.Event != crashAcks {
		return
	}
	image := r.disk.Image() // not under r.mu, for which the holder of the disk's lock may wait
	r.mu.Lock()
	moments := append(r.current, crashMoment{image, r.acked, r.begun, afterAck}) //nolint:gocritic // current is reset
	r.current, r.offered = nil, 0
	r.mu.Unlock()

	step := r.job.Plan[n.Op]
	changed := r.files.changed(image.Files(), step.Kind == stepAppend)
	if n.Op < r.job.known {
		return
	}
	if changed {
		r.changes = append(r.changes, fileChange{n.Op, r.earlier})
		if slices.ContainsFunc(r.last, func(m crashMoment) bool { return m.why == beforeName }) {
			r.moments = append(r.moments, r.last...)
		}
	}
	if r.last = moments; changed || step.cut {
		r.moments, r.last = append(r.moments, moments...), nil
	}
	r.earlier, r.end = r.end, checkpoint{r.job.at(n.Op+1, n.Op+1), image}
}

// follow runs job until it ends, or until enough, if not nil, returns true after an operation.
func (k *crashKit) follow(job crashJob, enough func(*planRecorder) bool) (*planRecorder, error) {
	r := &planRecorder{job: job, disk: job.disk(), rng: rand.New(rand.NewPCG(job.Seed, 7)), acked: job.From, begun: job.From}
	r.disk.Watch(r.watch)
	return r, k.session(func(s *crashSession) error {
		return s.healthy(r.disk, job.crashOrder, func(n crashReport) bool {
			r.receive(n)
			return n.Event == crashAcks && enough != nil && enough(r)
		})
	})
}

// trials returns what power cuts at the recorded moments may leave: first those that show
// whether acknowledged data is durable, and then the others.
func (r *planRecorder) trials(restarts bool) (first, others []crashTrial) {
	rng := rand.New(rand.NewPCG(r.job.Seed, 8))
	synced := -1 // the last operation that has had a sync
	for _, m := range r.moments {
		trial := func(left string, keep crashfs.Keep) crashTrial {
			return crashTrial{image: m.image, keep: keep, order: r.job.at(m.acked, m.begun), label: fmt.Sprintf("%s, %s", m.why, left)}
		}
		switch lost := trial("all unsynced data lost", crashfs.Keep{}); {
		case m.why == afterAck:
			first = append(first, lost)
			continue
		case m.why == beforeSync && synced == m.begun: // before its first sync, an operation leaves nothing
			others = append(others, lost)
		case m.why == beforeSync:
			synced = m.begun
		}
		if len(m.image.Pending()) == 0 {
			continue
		}
		last, wrote := lastWrite(m.image)
		named := len(m.image.Unsynced().Names) > 0
		if !wrote || named || m.why == beforeName {
			others = append(others, trial("no data lost", crashfs.Everything))
		}
		if m.why == beforeName {
			continue
		}
		if wrote && named {
			others = append(others, trial("only the names kept", crashfs.Keep{Names: true}))
		}
		if wrote {
			torn := 1 + rng.IntN(last.Bytes-1)
			others = append(others, trial(fmt.Sprintf("last write torn at %d of %d bytes", torn, last.Bytes), crashfs.Keep{Until: last.Seq - 1, Torn: torn}))
		}
		if wrote {
			some := trial("some unsynced data lost", crashfs.Keep{})
			some.scatter = max(1, rng.Uint64())
			others = append(others, some)
		}
		if restarts {
			restart := trial("", crashfs.Keep{})
			restart.label, restart.order.Restart = "killed before a sync, restarted", true
			others = append(others, restart)
		}
	}
	return first, others
}
