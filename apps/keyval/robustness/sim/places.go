package sim

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/core/command"
	"github.com/forkbikash/keyval/core/node"
)

// A place is a pair of addresses at which a node can run: a host name for Raft, and an IP address for HTTP.
// Clients instead use [machine.httpAddr], which follows the machine.
type place struct {
	number int
	copies bool // in the copies' part of the network
}

const copyPrefix = "copy-"

func (p place) raftAddr() string {
	if p.copies {
		return fmt.Sprint(copyPrefix, "host", p.number)
	}
	return fmt.Sprint("host", p.number)
}

func (p place) ip() netip.Addr {
	ip := [4]byte{10, 0, 0, byte(p.number + 1)}
	if p.copies {
		ip[2] = 1
	}
	return netip.AddrFrom4(ip)
}

func (p place) httpAddr() string { return netip.AddrPortFrom(p.ip(), 80).String() }

// Names for -join, each of which stands for several addresses.
const (
	allMachines = "machines:80"
	allCopies   = "copies:80"
)

func (m *machine) currentPlace() place { return *m.place.Load() }

// lookup resolves a name for the machine's membership client.
func (m *machine) lookup(_ context.Context, _, host string) (ips []netip.Addr, err error) {
	switch {
	case m.withoutDNS.Load():
	case host+":80" == allMachines:
		for _, other := range m.sim.machines {
			ips = append(ips, other.currentPlace().ip())
		}
		return ips, nil
	case host+":80" == allCopies:
		for i := range m.sim.machines {
			ips = append(ips, place{i, true}.ip())
		}
		return ips, nil
	}
	return nil, &net.DNSError{Err: "server misbehaving", Name: host}
}

// route returns an error if the process cannot connect to a Raft address. Like the real transports, it
// remembers the names that it has resolved.
func (p *process) route(target raft.ServerAddress) error {
	m := p.machine
	if m.sim.proxyDown.Load() || m.walledIn.Load() && !strings.HasPrefix(string(target), copyPrefix) {
		return errRefused
	}
	if _, known := p.resolved.Load(target); !known {
		if m.withoutDNS.Load() {
			return &net.DNSError{Err: "server misbehaving", Name: string(target)}
		}
		p.resolved.Store(target, true)
	}
	return nil
}

// failLookups makes name lookups fail on one machine, or on all.
func (c *cluster) failLookups() (string, func()) {
	of := c.machines
	if c.draw(2) == 0 {
		of = []*machine{c.randomMachine()}
	}
	set := func(failing bool) {
		for _, m := range of {
			m.withoutDNS.Store(failing)
		}
	}
	set(true)
	return fmt.Sprintf("on %d from %s on", len(of), of[0].id), func() { set(false) }
}

// someMachines returns that many machines, in random order.
func (c *cluster) someMachines(count int) []*machine {
	all := slices.Clone(c.machines)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.rand.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
	return all[:count]
}

// move restarts some or all machines at each other's addresses, or at unused ones, which they may have
// had before.
func (c *cluster) move() (string, func()) {
	moving := c.someMachines(1 + c.draw(len(c.machines)))
	var free []place
	for i := range len(c.machines) + 2 {
		stays := func(m *machine) bool { return m.currentPlace().number == i && !slices.Contains(moving, m) }
		if !slices.ContainsFunc(c.machines, stays) {
			free = append(free, place{number: i})
		}
	}
	var all []string
	for _, m := range moving {
		i := c.draw(len(free))
		to := free[i]
		free = slices.Delete(free, i, i+1)
		m.place.Store(&to)
		all = append(all, m.id+" to "+to.raftAddr())
	}
	for _, m := range moving {
		if m.kill(m.current()) {
			c.restartLater(m)
		}
	}
	return strings.Join(all, ", "), nil
}

// awaitCalm lets all faults end, and claims the cluster as for the loss of a disk. A copy that starts while
// its original is unreachable looks like a move, and no guarantee holds then.
func (c *cluster) awaitCalm() bool {
	time.Sleep(longestFault)
	c.heal()
	ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
	defer cancel()
	return c.awaitVoters(ctx) == nil && c.claim(c.machines[0])
}

// copyOf returns a stopped machine with a copy of m's disk, as from the backup of a virtual machine.
func (c *cluster) copyOf(m *machine, join []string) (*machine, error) {
	copied := &machine{
		sim: c, id: m.id, host: copyPrefix + m.id, skew: m.skew, incarnation: m.incarnation, join: join,
		snaps: new(node.MemorySnapshots), elections: newElections(), changing: newMutex(), mu: newMutex(),
	}
	copied.place.Store(&place{slices.Index(c.machines, m), true})
	err := copySnapshot(m.snaps, copied.snaps)
	d := m.disk.Load()
	d.mu.Lock()
	defer d.mu.Unlock()
	copied.disk.Store(d.copy())
	return copied, err
}

// copySnapshot copies the newest snapshot, if there is one.
func copySnapshot(from, to raft.SnapshotStore) error {
	metas, err := from.List()
	if err != nil || len(metas) == 0 {
		return err
	}
	meta, data, err := from.Open(metas[0].ID)
	if err != nil {
		return err
	}
	defer data.Close() //nolint:errcheck // it was only read
	_, encoder := raft.NewInmemTransport("")
	sink, err := to.Create(meta.Version, meta.Index, meta.Term, meta.Configuration, meta.ConfigurationIndex, encoder)
	if err != nil {
		return err
	}
	_, err = io.Copy(sink, data)
	return errors.Join(err, sink.Close())
}

// startCopies starts copies of the machines, and returns them with their names.
func (c *cluster) startCopies(of []*machine, join []string, walledIn bool) (copies []*machine, names string) {
	var starting sync.WaitGroup
	for _, original := range of {
		m, err := c.copyOf(original, join)
		if err != nil { // the snapshot was replaced meanwhile
			c.trace("%s cannot be copied: %v", original.id, err)
			continue
		}
		c.wallIn(m, walledIn)
		copies, names = append(copies, m), strings.TrimSpace(names+" "+m.id)
	}
	for _, m := range copies {
		starting.Go(func() {
			if err := m.start(false); err != nil { // its log and its snapshot are from different moments
				c.trace("%s failed to start: %v", m.host, err)
			}
		})
	}
	starting.Wait()
	return copies, names
}

// wallIn cuts or restores the links from a copy to the real machines.
func (c *cluster) wallIn(copied *machine, walled bool) {
	copied.walledIn.Store(walled)
	for _, m := range c.machines {
		c.web.cut(copied.host, m.host, walled)
	}
}

func deleteCopies(copies []*machine) {
	for _, m := range copies {
		m.leave()
	}
}

// eventually reports whether cond holds before the limit.
func eventually(limit time.Duration, cond func() bool) bool {
	for end := time.Now().Add(limit); !cond(); time.Sleep(100 * time.Millisecond) {
		if time.Now().After(end) {
			return false
		}
	}
	return true
}

// copyMachines starts copies of some or all machines beside their originals. They must halt, and must stay
// halted when they restart during later faults.
func (c *cluster) copyMachines() (string, func()) {
	if !c.awaitCalm() {
		return "", nil
	}
	defer c.release()
	join := [][]string{nil, {allCopies}, {allMachines}}[c.draw(3)]
	copies, names := c.startCopies(c.someMachines(1+c.draw(len(c.machines))), join, false)
	for _, m := range copies {
		if p := m.process(); p != nil && !eventually(time.Minute, func() bool { return p.node.Halted() != nil }) {
			c.reportDown(m, errors.New("its copy has not halted"))
		}
	}
	if len(copies) == 0 {
		return "", nil
	}
	copies = slices.DeleteFunc(copies, func(m *machine) bool { return m.process() == nil })
	return fmt.Sprintf("%s with -join %v", names, join), func() {
		for _, m := range copies {
			m.kill(m.current())
			if err := m.start(false); err != nil || m.process().node.Halted() == nil {
				c.reportDown(m, errors.Join(errors.New("its copy has not halted after a restart"), err))
			}
		}
		deleteCopies(copies)
	}
}

// rehearseOn writes to the leader of copies until its log is longer than the real one. A node ignores
// entries at indexes that it has applied.
func (c *cluster) rehearseOn(copies []*machine) {
	const ahead = 30
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	for _, m := range copies {
		p, leader := m.process(), c.leader()
		for p != nil && leader != nil && p.node.Status().AppliedIndex < leader.node.Status().AppliedIndex+ahead {
			if _, err := p.node.Propose(ctx, command.Write(command.Put([]byte("rehearsal"), nil))); err != nil {
				break // it does not lead
			}
		}
	}
}

// fork lets copies of a majority elect a leader while they cannot reach the real machines. Then that leader
// sends its log to those that were not copied, while one real machine reboots.
func (c *cluster) fork() (string, func()) {
	if len(c.machines) < 3 || !c.awaitCalm() {
		return "", nil
	}
	defer c.release()
	copies, names := c.startCopies(c.someMachines(len(c.machines)/2+1), []string{allCopies}, true)
	defer deleteCopies(copies)
	unrecorded := func(m *machine) bool { return m.process() == nil || !m.process().node.Recorded() }
	if len(copies) == 0 || !eventually(2*time.Minute, func() bool { return !slices.ContainsFunc(copies, unrecorded) }) {
		return "", nil
	}
	c.rehearseOn(copies)
	for _, m := range copies {
		c.wallIn(m, false)
	}
	time.Sleep(c.between(6*time.Second, 8*time.Second))
	rebooted, _ := c.killOne()
	time.Sleep(c.between(5*time.Second, 10*time.Second))
	return fmt.Sprintf("%s, while %s rebooted", names, rebooted), nil
}
