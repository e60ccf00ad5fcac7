package sim

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/robustness/check"
	"github.com/forkbikash/keyval/client"
	"github.com/forkbikash/keyval/core/command"
	"github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/node"
	"github.com/forkbikash/keyval/core/tick"
)

// The promises that a run with Config.Slow checks.
const (
	TimelyWrites check.Rule = "timely"    // writes succeed within a bound
	LeasesLive   check.Rule = "renewal"   // a lease expires only when its renewals stop
	CatchesUp    check.Rule = "catch-up"  // a member with enough bandwidth catches up, with one snapshot
	FewElections check.Rule = "elections" // elections stay few
	MaxStale     check.Rule = "max_stale" // a read is no staler than it allows
)

const (
	probeInterval = 250 * time.Millisecond
	retryAfter    = 3 * time.Second // the timeout of a client's first attempt
	leaseTTL      = 3 * time.Second
	maxStale      = 500 * time.Millisecond
	counterKey    = "counter"

	// overtakenSync is the shortest sync with which a leader may give way: it does so after 750 ms
	// in one append, which may wait for its own sync and for two of the guard's mark.
	overtakenSync = 250 * time.Millisecond
)

// probes are the clients of a run with Config.Slow. They report what takes too long.
type probes struct {
	*cluster
	clients map[*machine]*client.Client // each knows only that machine
	http    *http.Client

	mu    sync.Mutex
	acked []time.Time // when the write of each value to counterKey was acknowledged; zero if it was not
}

// startProbes fills the state, and connects the clients.
func (c *cluster) startProbes(ctx context.Context) (*probes, error) {
	p := &probes{cluster: c, clients: make(map[*machine]*client.Client), http: &http.Client{Transport: c.client("lease")}}
	commands := []*commandpb.Command{command.Configure(&commandpb.Settings{
		HistoryBytes: new(uint64(64 << 10)), JournalBytes: new(uint64(0)),
		IdempotencyRequests: new(uint64(2000)), // more than an episode sends, in which a client may be idle
	})}
	for i := range stateBytes / largeValue {
		commands = append(commands, largePut(i))
	}
	_, err := c.leader().node.ProposeAll(ctx, commands)
	for _, m := range c.machines {
		if err == nil {
			p.clients[m], err = client.New([]string{m.httpAddr()}, client.Options{Timeout: 5 * time.Minute, Transport: c.client("probe")})
		}
	}
	return p, err
}

func (p *probes) close() {
	for _, c := range p.clients {
		c.Close()
	}
	p.http.CloseIdleConnections()
}

// report records a broken promise. Only the first breach of each is kept outside the trace.
func (c *cluster) report(rule check.Rule, format string, a ...any) {
	v := check.Violation{Rule: rule, Detail: fmt.Sprintf(format, a...)}
	c.trace("broken: %v", v)
	c.mu.Lock()
	defer c.mu.Unlock()
	if !slices.ContainsFunc(c.broken, func(old check.Violation) bool { return old.Rule == rule }) {
		c.broken = append(c.broken, v)
	}
}

// failed reports whether the run has failed. Later episodes would only show the consequences.
func (c *cluster) failed() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.broken) > 0 || c.down != nil
}

// watch is the probes' work during one episode.
type watch struct {
	*probes
	episode *episode
	began   time.Time
	term    uint64
	leases  []uint64
	cancel  context.CancelFunc
	working sync.WaitGroup
}

// begin prepares for an episode, before its conditions begin. It grants two leases and renews one:
// the first renewal of a lease goes through the log, and later ones do not.
func (p *probes) begin(e *episode) *watch {
	leader := e.first.process().node
	w := &watch{probes: p, episode: e, term: leader.Term()}
	for range 2 {
		granted, err := leader.Propose(e.ctx, command.GrantLease(leaseTTL))
		if err != nil {
			p.report(TimelyWrites, "a healthy cluster did not grant a lease: %v", err)
		}
		w.leases = append(w.leases, granted.ID)
	}
	p.propose(e.ctx, command.KeepLease(w.leases[0]))
	return w
}

// start starts the clients, once the episode's limits are known.
func (w *watch) start() {
	ctx, cancel := context.WithCancel(w.episode.ctx)
	w.began, w.cancel = time.Now(), cancel
	every := func(interval time.Duration, do func()) {
		w.working.Go(func() {
			for tick.Sleep(ctx, interval) {
				do()
			}
		})
	}
	every(probeInterval, w.write)
	every(probeInterval+time.Millisecond, w.readStale)
	every(leaseTTL/3, func() {
		for _, id := range w.leases {
			w.working.Go(func() { w.renew(id) })
		}
	})
}

// healthyMachine returns a machine that is no victim.
func (e *episode) healthyMachine() *machine {
	for {
		if m := e.randomMachine(); !slices.Contains(e.victims, m) {
			return m
		}
	}
}

// write writes the next value of the counter through a healthy machine.
func (w *watch) write() {
	e, m, began := w.episode, w.episode.healthyMachine(), time.Now()
	w.mu.Lock()
	value := len(w.acked)
	w.acked = append(w.acked, time.Time{})
	w.mu.Unlock()
	_, err := w.clients[m].Put(e.ctx, counterKey, strconv.AppendInt(nil, int64(value), 10))
	if err == nil {
		w.mu.Lock()
		w.acked[value] = time.Now()
		w.mu.Unlock()
	}
	if p := w.leader(); p != nil && p.machine == e.far {
		return // a leader does not give way because of its link
	}
	from := later(began, w.began.Add(e.adapt))
	for _, o := range e.outages {
		if !time.Now().Before(o.from) {
			from = later(from, o.to)
		}
	}
	limit := from.Add(e.latency)
	if retry := began.Add(retryAfter); retry.Before(limit) {
		// The client may abandon an attempt that is still on time. Its retry waits for the disks again.
		limit = later(limit, retry.Add(e.latency-e.apply))
	}
	if err != nil || time.Now().After(limit) {
		w.report(TimelyWrites, "a write through %s took %v, and may take %v; its error is %v", m.id, time.Since(began), limit.Sub(began), err)
	}
}

func later(a, b time.Time) time.Time {
	if b.After(a) {
		return b
	}
	return a
}

// renew renews a lease through a healthy machine. It leaves retries to the next renewal.
func (w *watch) renew(id uint64) {
	ctx, cancel := context.WithTimeout(w.episode.ctx, leaseTTL)
	defer cancel()
	url := fmt.Sprintf("http://%s/leases/%d/keepalive", w.episode.healthyMachine().httpAddr(), id)
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, url, http.NoBody)
	if err != nil {
		panic(err) // the URL is well-formed
	}
	resp, err := w.http.Do(request)
	if err != nil {
		return
	}
	_, _ = io.Copy(io.Discard, resp.Body) // only the status matters
	_ = resp.Body.Close()
	if resp.StatusCode == http.StatusNotFound {
		w.report(LeasesLive, "lease %d has expired, although it was renewed every %v", id, leaseTTL/3)
	}
}

// readStale reads the counter on each machine that accepts a read with a bound on its staleness.
func (w *watch) readStale() {
	for _, m := range w.machines {
		p := m.process()
		if p == nil {
			continue
		}
		began := time.Now()
		ctx, cancel := context.WithTimeout(w.episode.ctx, time.Millisecond)
		_, err := p.node.ReadBarrier(ctx, node.ReadOptions{MaxStale: maxStale})
		cancel()
		value, unwritten := strconv.Atoi(p.node.Get([]byte(counterKey)).Value.String())
		if err != nil || unwritten != nil {
			continue
		}
		var replaced time.Time
		w.mu.Lock()
		if value+1 < len(w.acked) {
			replaced = w.acked[value+1]
		}
		w.mu.Unlock()
		if age := began.Sub(replaced); !replaced.IsZero() && age > maxStale {
			w.report(MaxStale, "%s served a value that was replaced %v ago, with a limit of %v", m.id, age, maxStale)
		}
	}
}

// stop waits for the clients, while the conditions still hold.
func (w *watch) stop() {
	w.cancel()
	w.working.Wait()
	// A sync that has begun on slow storage stays slow when the others become fast. If it is the
	// leader's, that is a reason for one more election, which must not excuse an earlier one.
	e := w.episode
	if p := w.leader(); p != nil && e.sync >= overtakenSync && p.node.Term()-w.term == e.elections {
		e.elections++
	}
}

// finish waits until the cluster has recovered from the episode, and counts its elections.
func (w *watch) finish() {
	time.Sleep(10 * time.Second)
	ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
	defer cancel()
	if err := w.awaitSameState(ctx); err != nil {
		w.report(CatchesUp, "after an episode, %v", err)
		return
	}
	leader := w.leader().node
	if got := leader.Term() - w.term; got > w.episode.elections {
		w.report(FewElections, "there were %d, and may be %d", got, w.episode.elections)
	}
	for _, id := range w.leases {
		if _, found := leader.FindLease(id); found {
			w.report(LeasesLive, "lease %d still exists, 10 s after its last renewal", id)
		}
	}
	for i := range 10 { // the nodes judge their disks by their last writes
		m := w.machines[i%len(w.machines)]
		if _, err := w.clients[m].Put(ctx, "calm", nil); err != nil {
			w.report(TimelyWrites, "after an episode, a write through %s failed: %v", m.id, err)
		}
		time.Sleep(probeInterval)
	}
}

// awaitSameState waits until all machines have the leader's state.
func (c *cluster) awaitSameState(ctx context.Context) error {
	for {
		var states []string
		for _, m := range c.machines {
			state := "down"
			if p := m.process(); p != nil {
				s := p.node.Status()
				state = fmt.Sprintf("index %d with checksum %x", s.AppliedIndex, s.Checksum)
			}
			states = append(states, state)
		}
		if c.leader() != nil && len(slices.Compact(slices.Clone(states))) == 1 {
			return nil
		}
		if !tick.Sleep(ctx, 100*time.Millisecond) {
			return fmt.Errorf("there is no leader, or the machines differ: %q", states)
		}
	}
}

// expectCaughtUp checks that m applies within limit what the first leader has applied by now. It
// checks nothing if the leader's or all disks are slow, or applies are, or the leader changes.
func (e *episode) expectCaughtUp(m *machine, limit time.Duration) {
	if e.adapt > 0 || e.sync > 0 || e.apply > 0 || len(e.outages) > 0 {
		return
	}
	goal := e.first.process().node.Status().AppliedIndex
	time.Sleep(limit)
	if got := m.process().node.Status().AppliedIndex; got < goal {
		e.report(CatchesUp, "%s still lacks %d entries after %v", m.id, goal-got, limit)
	}
}

// awaitCatchUp checks that m catches up at 70 % of its link's rate, with at most one snapshot from
// each leader.
func (e *episode) awaitCatchUp(m *machine, rate int64) {
	// It may need the state, and large values from before and after it was away.
	limit := 30*time.Second + time.Duration(stateBytes+2*largeBytes)*time.Second/time.Duration(rate)*10/7
	began, snapshots := time.Now(), m.inbound.snapshots.Load()
	for behind := true; behind; {
		var goal uint64
		for _, other := range e.machines {
			if p := other.process(); p != nil {
				goal = max(goal, p.node.Status().AppliedIndex)
			}
		}
		time.Sleep(time.Second)
		p := m.process()
		if behind = p == nil || p.node.Status().AppliedIndex < goal; behind && time.Since(began) > limit {
			e.report(CatchesUp, "%s is still behind after %v and %d snapshots", m.id, limit, m.inbound.snapshots.Load()-snapshots)
			return
		}
	}
	e.trace("%s has caught up after %v", m.id, time.Since(began))
	if got := m.inbound.snapshots.Load() - snapshots; got > 1+int64(min(e.elections, 2)) {
		e.report(CatchesUp, "%s needed %d snapshots", m.id, got)
	}
}
