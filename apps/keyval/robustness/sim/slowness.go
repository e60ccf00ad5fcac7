package sim

import (
	"context"
	"crypto/rand"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/forkbikash/keyval/core/command"
	"github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/tick"
	"github.com/forkbikash/keyval/rafttransport/memtransport"
)

// episode is a period in which a few things are slow, while a majority of the machines is healthy.
// Its conditions say what they add to the limits that the probes check.
type episode struct {
	*cluster
	ctx     context.Context // ends when the conditions do
	running sync.WaitGroup  // what lasts until then
	pending sync.WaitGroup  // what must finish before then

	first      *machine   // the leader at the start
	victims    []*machine // a minority
	conditions int        // that have begun

	latency   time.Duration // that a write may take once the cluster has adapted
	adapt     time.Duration // how long that may take
	elections uint64
	sync      time.Duration // of all disks, if they are slow
	outages   []outage
	far       *machine      // a follower on a bad link, which cannot lead well
	late      time.Duration // the delay of that link
	away      time.Duration // how long it is down at first
	apply     time.Duration // of the entries that are slow to apply; part of latency
}

// outage is a time in which writes may wait.
type outage struct{ from, to time.Time }

// plan calls do after a delay, and lets writes wait from then on for the given time.
func (e *episode) plan(after, wait time.Duration, do func()) {
	e.outages = append(e.outages, outage{time.Now().Add(after), time.Now().Add(after + wait)})
	e.pending.Go(func() {
		time.Sleep(after)
		do()
		time.Sleep(wait)
	})
}

// condition is a kind of slowness. Its begin function returns a description, which is empty if the
// condition does not fit the episode.
type condition struct {
	name  string
	begin func(*episode) string
}

var conditions = []condition{
	{"slow leader", (*episode).slowLeader},
	{"hung leader", (*episode).hangLeader},
	{"slow follower", (*episode).slowFollower},
	{"slow storage", (*episode).slowStorage},
	{"paused storage", (*episode).pauseStorage},
	{"thin link", (*episode).thinLink},
	{"late link", (*episode).lateLink},
	{"distance", (*episode).spread},
	{"restart", (*episode).restartFollower},
	{"slow apply", (*episode).slowApply},
	{"large values", (*episode).writeLargeValues},
	{"many writes", (*episode).writeMany},
	{"transfer", (*episode).transferLater},
	{"kill", (*episode).killLater},
	{"broken link", (*episode).breakLink},
	{"proxy restart", (*episode).restartProxy},
	{"reset", (*episode).resetRepeatedly},
}

// episodeLength is the least time that an episode lasts.
const episodeLength = 40 * time.Second

// injectSlowness runs one episode after another, each with up to three conditions. It returns the
// number of conditions of each kind.
func (c *cluster) injectSlowness(length time.Duration, p *probes) map[string]int {
	count := make(map[string]int)
	chosen := slices.DeleteFunc(slices.Clone(conditions), func(k condition) bool {
		return c.config.Faults != nil && !slices.Contains(c.config.Faults, k.name)
	})
	for over := time.Now().Add(length); time.Now().Before(over) && !c.failed(); {
		leader := c.leader()
		if leader == nil {
			p.report(FewElections, "there is no leader between two episodes")
			break
		}
		ctx, cancel := context.WithCancel(context.Background())
		e := &episode{cluster: c, ctx: ctx, first: leader.machine, latency: 100 * time.Millisecond}
		watch := p.begin(e)
		picked := []int{c.draw(len(chosen)), c.draw(len(chosen)), c.draw(len(chosen))}[:1+c.draw(3)]
		slices.Sort(picked)
		for _, i := range slices.Compact(picked) {
			if what := chosen[i].begin(e); what != "" {
				count[chosen[i].name]++
				e.conditions++
				c.trace("fault %s: %s", chosen[i].name, what)
			}
		}
		watch.start()
		time.Sleep(episodeLength)
		e.pending.Wait()
		watch.stop()
		cancel()
		c.heal()
		e.running.Wait()
		c.trace("calm")
		watch.finish()
	}
	return count
}

// afflict adds m to the victims, unless the others would then be no majority.
func (e *episode) afflict(m *machine) bool {
	if !slices.Contains(e.victims, m) && len(e.victims) < len(e.machines)/2 {
		e.victims = append(e.victims, m)
	}
	return slices.Contains(e.victims, m)
}

// afflictFollower adds a follower to the victims and returns it, or nil if there are enough.
func (e *episode) afflictFollower() *machine {
	for {
		if m := e.randomMachine(); m != e.first && !slices.Contains(e.victims, m) {
			if !e.afflict(m) {
				return nil
			}
			return m
		}
	}
}

func (e *episode) slowLeader() string {
	e.afflict(e.first)
	what, _ := setDisks([]*machine{e.first}, []time.Duration{200 * time.Millisecond, time.Second, 4 * time.Second}[e.draw(3)])
	e.adapt, e.elections = 15*time.Second, 2
	return what
}

func (e *episode) hangLeader() string {
	e.afflict(e.first)
	duration := e.between(20*time.Second, episodeLength) // after a quick recovery, a node would not give way again
	e.first.disk.Load().pause(duration)
	e.adapt, e.elections = max(e.adapt, 5*time.Second), 2
	return fmt.Sprintf("%s for %v", e.first.id, duration)
}

func (e *episode) slowFollower() string {
	m := e.afflictFollower()
	if m == nil {
		return ""
	}
	what, _ := setDisks([]*machine{m}, e.between(200*time.Millisecond, 4*time.Second))
	return what
}

// slowStorage makes all disks equally slow, which is no reason for an election.
func (e *episode) slowStorage() string {
	if len(e.victims) > 0 {
		return ""
	}
	delay := e.between(20*time.Millisecond, 500*time.Millisecond)
	e.sync = delay
	e.latency += 8 * delay // a write may wait for a truncation, which takes three syncs, and for the requests before it
	what, _ := setDisks(e.machines, delay)
	return what
}

// pauseStorage pauses all disks, once the cluster has adapted to the other conditions.
func (e *episode) pauseStorage() string {
	after, duration := e.adapt+e.between(0, 3*time.Second), e.between(5*time.Second, 15*time.Second)
	e.plan(after, duration+2*time.Second, func() {
		for _, m := range e.machines {
			m.disk.Load().pause(duration)
		}
	})
	return fmt.Sprintf("after %v, for %v", after, duration)
}

// thinLink limits a follower's link. Most of the time the follower is first away for so long that it
// needs a snapshot.
func (e *episode) thinLink() string {
	m := e.afflictFollower()
	if m == nil {
		return ""
	}
	e.far = m
	rate, away := int64(24<<10)<<e.draw(3), time.Duration(min(e.draw(4), 1))*time.Minute
	e.away = away
	m.inbound.rate.Store(rate)
	if away > 0 {
		m.kill(m.current())
	}
	e.pending.Go(func() {
		time.Sleep(away)
		e.restart(m)
		e.awaitCatchUp(m, rate)
	})
	return fmt.Sprintf("%d bytes per second to %s, which is away for %v", rate, m.id, away)
}

// lateLink delays everything that one follower receives.
func (e *episode) lateLink() string {
	if e.far != nil {
		return ""
	}
	m := e.afflictFollower()
	if m == nil {
		return ""
	}
	e.far = m
	e.late = e.between(600*time.Millisecond, 2500*time.Millisecond)
	e.net.SetLink(memtransport.Any, m.id, memtransport.Link{Latency: e.late})
	return fmt.Sprintf("%v to %s", e.late, m.id)
}

// restartFollower stops a follower for long enough that Raft would back off.
func (e *episode) restartFollower() string {
	m := e.afflictFollower()
	if m == nil {
		return ""
	}
	away := e.between(25*time.Second, 35*time.Second)
	m.kill(m.current())
	e.pending.Go(func() {
		time.Sleep(away)
		e.restart(m)
		e.expectCaughtUp(m, time.Second+3*e.latency)
	})
	return fmt.Sprintf("%s is away for %v", m.id, away)
}

// spread gives each link its own delay, as between regions.
func (e *episode) spread() string {
	longest := e.between(5*time.Millisecond, 100*time.Millisecond)
	e.latency += 5 * longest // two round trips
	return e.delayLinks(longest, e.far)
}

// slowApply commits entries that take seconds to apply on one machine or all, like large reverts.
func (e *episode) slowApply() string {
	delay := e.between(time.Second, 5*time.Second)
	of := e.machines
	if e.draw(2) == 0 {
		of = []*machine{e.randomMachine()}
	}
	setApplyDelay(of, delay)
	e.apply = delay
	e.latency += delay
	e.adapt += min(e.adapt, delay)
	e.running.Go(func() {
		for tick.Sleep(e.ctx, e.between(0, 3*time.Second)) {
			e.propose(e.ctx, slowCommand())
			tick.Sleep(e.ctx, 2*delay+5*time.Second)
		}
	})
	return fmt.Sprintf("%d from %s on take %v", len(of), of[0].id, delay)
}

// afterOutages returns a random delay that ends after the planned outages. If a member returns over a
// thin link, it may be catching up by then.
func (e *episode) afterOutages() time.Duration {
	after := e.adapt
	for _, o := range e.outages {
		after = max(after, time.Until(o.to))
	}
	return after + e.between(10*time.Second, max(20*time.Second, e.away+20*time.Second))
}

// expectElection allows for an election, and returns how much longer it may take on slow storage. A
// round takes eight syncs. The first ones time out, and many split the votes.
func (e *episode) expectElection() time.Duration {
	if e.elections++; e.sync > 50*time.Millisecond {
		e.elections += 20
	}
	return 25 * 8 * e.sync
}

// transferLater makes the leader hand over, which must not be to a slow member.
func (e *episode) transferLater() string {
	after := e.afterOutages()
	e.plan(after, 2*time.Second+e.latency+e.expectElection(), func() { e.transfer() })
	return fmt.Sprint("after ", after)
}

// killLater kills the first leader. A member with a slow disk may win the election, and must give way.
func (e *episode) killLater() string {
	if slices.Contains(e.victims, e.first) || !e.afflict(e.first) {
		return ""
	}
	after, wait := e.afterOutages(), 15*time.Second+2*e.latency+e.expectElection()
	e.elections += 5 // votes may be split, by chance several times
	if len(e.victims) > 1 {
		wait += 15 * time.Second
	}
	e.plan(after, wait, func() { e.first.kill(e.first.current()) })
	e.running.Go(func() {
		<-e.ctx.Done()
		e.restart(e.first)
	})
	return fmt.Sprintf("%s after %v", e.first.id, after)
}

const (
	// The state has about stateBytes throughout. An episode may replace largeBytes of it.
	stateBytes = 4 * largeValue
	largeBytes = 2 * largeValue
	largeValue = 256 << 10
)

func (e *episode) writeLargeValues() string {
	e.running.Go(func() {
		for i := 0; i < largeBytes/largeValue && tick.Sleep(e.ctx, e.between(0, 10*time.Second)); i++ {
			e.propose(e.ctx, largePut(i))
		}
	})
	return fmt.Sprintf("%d bytes each", largeValue)
}

// writeMany proposes small entries without waiting for each. A member on a late link must keep up.
func (e *episode) writeMany() string {
	const entries, gap = 1000, 3 * time.Millisecond // more than a batch waits
	after := e.between(time.Second, 10*time.Second)
	e.pending.Go(func() {
		time.Sleep(after)
		for range entries {
			e.running.Go(func() { e.propose(e.ctx, command.Noop()) })
			time.Sleep(gap)
		}
		if e.late > 0 {
			e.expectCaughtUp(e.far, 4*e.late+e.latency)
		}
	})
	return fmt.Sprintf("%d after %v", entries, after)
}

// largePut returns the write of a value that does not compress.
func largePut(i int) *commandpb.Command {
	value := make([]byte, largeValue)
	_, _ = rand.Read(value) // which never fails
	return command.Write(command.Put(fmt.Appendf(nil, "large/%d", i), value))
}

// propose proposes a command on the leader, if there is one. The probes judge whether writes succeed.
func (c *cluster) propose(ctx context.Context, cmd *commandpb.Command) {
	if p := c.leader(); p != nil {
		ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
		defer cancel()
		_, _ = p.node.Propose(ctx, cmd)
	}
}
