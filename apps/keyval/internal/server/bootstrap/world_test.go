package bootstrap

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// A world is a set of machines on a network that delays and drops messages. Its lock guards
// everything except the nodes, which may take it.
type world struct {
	t        *testing.T
	machines []*machine

	mu     sync.Mutex
	random *rand.Rand
	calm   bool // no messages are lost
	log    []string
}

// A machine runs at most one process, on a disk that outlives it.
type machine struct {
	w      *world
	name   string // its address, and the default node ID
	id     string
	expect int
	token  string
	data   Data
	join   []string // the names of machines

	disk    disk
	process *process // nil while it is down
	running sync.WaitGroup
}

type disk struct {
	incarnation uint64
	promised    string
	member      string // the cluster whose log is on the disk
}

type process struct {
	stop context.CancelFunc
	node *Node  // nil if it started as a member
	why  string // why it has no cluster yet
}

// play runs a scenario in virtual time, and then stops all processes.
func play(t *testing.T, seed uint64, story func(w *world)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		w := &world{t: t, random: rand.New(rand.NewPCG(seed, 0))}
		story(w)
		for _, m := range w.machines {
			m.kill()
		}
		if t.Failed() {
			t.Logf("seed %d:\n%s", seed, strings.Join(w.log, "\n"))
		}
	})
}

// add adds a machine that is down.
func (w *world) add(name string, expect int, join ...string) {
	m := &machine{w: w, name: name, id: name, expect: expect, join: join}
	w.machines = append(w.machines, m)
	m.wipe()
}

func (w *world) startAll() {
	for _, m := range w.machines {
		m.start()
	}
}

func (w *world) at(name string) *machine {
	return w.machines[slices.IndexFunc(w.machines, func(m *machine) bool { return m.name == name })]
}

func (w *world) below(n int) int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.random.IntN(n)
}

func (w *world) delay(most time.Duration) {
	time.Sleep(100*time.Microsecond + time.Duration(w.below(int(most))))
}

func (w *world) loses() bool {
	lost := w.below(100) < 15
	w.mu.Lock()
	defer w.mu.Unlock()
	return lost && !w.calm
}

// noteLocked adds to the history that a failure prints.
func (w *world) noteLocked(format string, args ...any) {
	w.log = append(w.log, fmt.Sprintf(format, args...))
}

func (m *machine) start() {
	m.w.mu.Lock()
	defer m.w.mu.Unlock()
	if m.process != nil {
		return
	}
	m.w.noteLocked("%s starts with %+v", m.name, m.disk)
	ctx, stop := context.WithCancel(context.Background())
	p := &process{stop: stop}
	m.process = p
	if m.disk.member != "" {
		return
	}
	p.node = m.nodeLocked(p)
	m.running.Go(func() { m.run(ctx, p) })
}

func (m *machine) nodeLocked(p *process) *Node {
	return New(Config{
		ID: m.id, Incarnation: m.disk.incarnation, Expect: m.expect, Token: m.token, Data: m.data, Promised: m.disk.promised,
		Contradicts: func(c Checkpoint) bool { return c.Checksum != m.data.Committed.Checksum },
		Keep:        func(cluster string) error { return m.write(p, func(d *disk) { d.promised = cluster }) },
	})
}

// run uses this package as a node does.
func (m *machine) run(ctx context.Context, p *process) {
	o, err := p.node.Run(ctx, m.meet, func(why string) {
		m.w.mu.Lock()
		defer m.w.mu.Unlock()
		p.why = why
	})
	if err != nil {
		return
	}
	m.w.delay(50 * time.Millisecond) // it may be killed during this delay
	for !o.Found && !m.w.admits(o.Cluster) {
		select {
		case <-time.After(100 * time.Millisecond):
		case <-ctx.Done():
			return
		}
		if ClusterLost(m.meet(ctx, Greeting{})) {
			m.w.mu.Lock()
			p.node = m.nodeLocked(p)
			m.w.mu.Unlock()
			m.run(ctx, p)
			return
		}
	}
	_ = m.write(p, func(d *disk) { d.member = o.Cluster }) // fails if the process is dead
}

var errDown = errors.New("connection refused")

// write changes the disk, unless the process is dead.
func (m *machine) write(p *process, change func(*disk)) error {
	m.w.mu.Lock()
	defer m.w.mu.Unlock()
	if m.process != p {
		return errDown
	}
	change(&m.disk)
	m.w.noteLocked("%s writes %+v", m.name, m.disk)
	return nil
}

// kill stops the process immediately.
func (m *machine) kill() {
	m.w.mu.Lock()
	p := m.process
	m.process = nil
	m.w.noteLocked("%s is down", m.name)
	m.w.mu.Unlock()
	if p != nil {
		p.stop()
		m.running.Wait()
	}
}

// wipe empties the disk of a machine that is down.
func (m *machine) wipe() {
	m.w.mu.Lock()
	defer m.w.mu.Unlock()
	m.disk = disk{incarnation: m.w.random.Uint64()}
	m.w.noteLocked("%s has an empty disk", m.name)
}

func (m *machine) meet(_ context.Context, g Greeting) []Answer {
	m.w.mu.Lock()
	names := m.join
	m.w.mu.Unlock()
	answers := make([]Answer, len(names))
	var asking sync.WaitGroup
	for i, name := range names {
		asking.Go(func() {
			answers[i] = m.w.at(name).answer(g)
			answers[i].From = name
		})
	}
	asking.Wait()
	return answers
}

// answer returns the response to a greeting. A lost response does not undo the greeting's effect.
func (m *machine) answer(g Greeting) Answer {
	lost := Answer{Err: errors.New("timed out")}
	m.w.delay(20 * time.Millisecond)
	if m.w.loses() {
		return lost
	}
	m.w.mu.Lock()
	if m.process == nil || m.disk.member != "" {
		defer m.w.mu.Unlock()
		if m.process == nil {
			return Answer{Err: errDown}
		}
		return Answer{Cluster: m.disk.member}
	}
	node := m.process.node
	m.w.mu.Unlock()
	theirs, err := node.Greet(g)
	m.w.delay(20 * time.Millisecond)
	if m.w.loses() {
		return lost
	}
	return Answer{Greeting: theirs, Err: err}
}

// clusters returns the clusters that any disk has a log of, with their members.
func (w *world) clusters() map[string][]*machine {
	w.mu.Lock()
	defer w.mu.Unlock()
	all := make(map[string][]*machine)
	for _, m := range w.machines {
		if c := m.disk.member; c != "" {
			all[c] = append(all[c], m)
		}
	}
	return all
}

// admits reports whether a majority of the cluster's members runs.
func (w *world) admits(cluster string) bool {
	members, up := w.clusters()[cluster], 0
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, m := range members {
		if m.process != nil {
			up++
		}
	}
	return up > len(members)/2
}

// waiting returns the reasons why running machines have no cluster.
func (w *world) waiting() (all []string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, m := range w.machines {
		if m.process != nil && m.disk.member == "" {
			all = append(all, m.name+": "+m.process.why)
		}
	}
	return all
}

// atMostOne fails the test once there are two clusters.
func (w *world) atMostOne() bool {
	w.t.Helper()
	if all := w.clusters(); len(all) > 1 {
		w.t.Errorf("there are %d clusters", len(all))
		return false
	}
	return true
}

// awaitOne waits until each machine that runs is a member of one cluster.
func (w *world) awaitOne() {
	w.t.Helper()
	for range 600 {
		if !w.atMostOne() || len(w.waiting()) == 0 {
			return
		}
		time.Sleep(100 * time.Millisecond)
	}
	w.t.Errorf("after a minute these wait:\n%s", strings.Join(w.waiting(), "\n"))
}
