package node

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/core/internal/await"
)

// watchedLink is a peerWatcher. Its fault also applies to probes and pre-votes.
type watchedLink struct {
	faultyLink
	lost *sync.Map // by node id
}

func (l watchedLink) WatchPeers(lost func(raft.ServerID)) {
	l.lost.Store(strings.TrimPrefix(string(l.LocalAddr()), "raft-"), lost)
}

func (l watchedLink) Probe(id raft.ServerID, _ raft.ServerAddress) error { return l.pass(id, nil) }

func (l watchedLink) RequestPreVote(id raft.ServerID, target raft.ServerAddress, args *raft.RequestPreVoteRequest, resp *raft.RequestPreVoteResponse) error {
	if err := l.pass(id, args); err != nil {
		return err
	}
	return l.faultyLink.RequestPreVote(id, target, args, resp)
}

// watchedCluster is a cluster that n0 leads, and that holds early elections.
type watchedCluster struct {
	*network
	nodes   []*testNode
	term    uint64
	fault   atomic.Pointer[linkFault]
	changed await.Signal
	lost    sync.Map
}

func inWatchedCluster(t *testing.T, size int, with func(*Config), test func(*testing.T, *watchedCluster)) {
	t.Helper()
	bubble(t, func(t *testing.T, net *network) {
		c := &watchedCluster{network: net}
		net.timeout = 10 * time.Second
		c.nodes = net.clusterOnDisks(size, func(cfg *Config) {
			if inner := net.wrap; cfg.Bootstrap {
				net.wrap = func(l raft.LoopbackTransport) raft.Transport {
					return watchedLink{faultyLink{inner(l).(heartbeatLink), &c.fault, &c.changed}, &c.lost}
				}
			}
			if with != nil {
				with(cfg)
			}
		})
		for _, n := range c.nodes {
			n.MarkCatchUp(0)
		}
		time.Sleep(3 * time.Second)
		c.term = c.nodes[0].Term()
		defer c.setFault(nil)
		test(t, c)
	})
}

func (c *watchedCluster) setFault(f linkFault) {
	c.fault.Store(&f)
	c.changed.Send()
}

// cut makes requests between the given nodes and all others fail after a delay.
func (c *watchedCluster) cut(delay time.Duration, ids ...string) {
	c.setFault(func(from, to string, _ uint64) (time.Duration, error) {
		if slices.Contains(ids, from) != slices.Contains(ids, to) {
			return delay, errors.New("no route")
		}
		return 0, nil
	})
}

// reset tells all nodes that their connections from n0 have ended.
func (c *watchedCluster) reset() {
	for _, lost := range c.lost.Range {
		lost.(func(raft.ServerID))("n0")
	}
}

func (c *watchedCluster) crash() {
	c.cut(0, "n0")
	c.reset()
}

// successor waits until another node than n0 leads.
func (c *watchedCluster) successor() (*testNode, time.Duration) {
	c.t.Helper()
	for began := time.Now(); time.Since(began) < time.Minute; time.Sleep(time.Millisecond) {
		for _, n := range c.nodes[1:] {
			if n.raft.State() == raft.Leader {
				return n, time.Since(began)
			}
		}
	}
	c.t.Fatal("no other node was elected")
	return nil, 0
}

func TestEarlyElection(t *testing.T) {
	const ms = time.Millisecond
	off := func(id string) func(*Config) { return func(c *Config) { c.NoEarlyElections = c.ID == id } }
	for _, tc := range []struct {
		name        string
		size        int
		with        func(*Config)
		fail        func(*watchedCluster)
		least, most time.Duration
	}{
		{"crash", 3, nil, (*watchedCluster).crash, 0, 40 * ms},
		{"crash among five", 5, nil, (*watchedCluster).crash, 0, 40 * ms},
		{"crash of two", 5, nil, func(c *watchedCluster) { c.cut(0, "n0", "n1"); c.reset() }, 0, 40 * ms},
		{"freeze", 3, nil, func(c *watchedCluster) { c.cut(time.Minute, "n0") }, 150 * ms, 350 * ms},
		{"freeze of two", 5, nil, func(c *watchedCluster) { c.cut(time.Minute, "n0", "n1") }, 150 * ms, 380 * ms},
		{"freeze after a follower's pause", 3, nil, func(c *watchedCluster) {
			c.setFault(func(_, to string, _ uint64) (time.Duration, error) {
				return map[string]time.Duration{"n1": time.Minute}[to], nil
			})
			time.Sleep(700 * ms)
			c.setFault(nil)
			time.Sleep(time.Second)
			c.cut(time.Minute, "n0")
		}, 150 * ms, 350 * ms},
		{"crash during a probe", 3, nil, func(c *watchedCluster) {
			c.put(c.nodes[0], "k", "v")
			c.cut(0, "n0")
			time.Sleep(210 * ms)
			c.reset()
		}, 0, 60 * ms},
		{"the leader steps down", 3, nil, func(c *watchedCluster) {
			c.setFault(func(from, _ string, _ uint64) (time.Duration, error) {
				return map[string]time.Duration{"n0": time.Minute}[from], nil
			})
		}, 300 * ms, 750 * ms},
		{"after leader reads", 3, nil, func(c *watchedCluster) { c.nodes[0].lease.use(); time.Sleep(3 * time.Second); c.crash() }, 0, 40 * ms},
		{"off on the leader", 3, off("n0"), (*watchedCluster).crash, 800 * ms, time.Minute},
		{"off on a follower", 3, off("n2"), (*watchedCluster).crash, 800 * ms, time.Minute},
	} {
		t.Run(tc.name, func(t *testing.T) {
			inWatchedCluster(t, tc.size, tc.with, func(t *testing.T, c *watchedCluster) {
				tc.fail(c)
				if _, took := c.successor(); took < tc.least || took > tc.most {
					t.Errorf("the election took %v of virtual time, want %v to %v", took, tc.least, tc.most)
				}
			})
		})
	}
}

func TestNoEarlyElection(t *testing.T) {
	refuse := func(refused func(from, to string) bool) linkFault {
		return func(from, to string, _ uint64) (time.Duration, error) {
			if refused(from, to) {
				return 0, errors.New("connection refused")
			}
			return 0, nil
		}
	}
	for _, tc := range []struct {
		name  string
		fault linkFault
		lasts time.Duration
	}{
		{"reset", nil, 0},
		{"one link", refuse(func(from, to string) bool { return from+to == "n0n1" || from+to == "n1n0" }), 700 * time.Millisecond},
		{"proxy restart", refuse(func(string, string) bool { return true }), 70 * time.Millisecond},
	} {
		t.Run(tc.name, func(t *testing.T) {
			inWatchedCluster(t, 3, nil, func(t *testing.T, c *watchedCluster) {
				for i := range 10 {
					c.setFault(tc.fault)
					c.reset()
					time.Sleep(tc.lasts + time.Duration(i)*2*time.Millisecond)
					c.setFault(nil)
					time.Sleep(time.Second)
				}
				if got := c.leader().Term(); got != c.term {
					t.Errorf("the term is %d, want %d", got, c.term)
				}
			})
		})
	}
}

func TestEarlyElectionWaitsForLease(t *testing.T) {
	inWatchedCluster(t, 3, nil, func(t *testing.T, c *watchedCluster) {
		old, asked := c.nodes[0], time.Now()
		if old.lease.use() {
			t.Error("the leader has a lease that no read has asked for")
		}
		_, err := old.read(t, time.Second, ReadOptions{Consistency: ReadLeader})
		time.Sleep(5 * time.Millisecond) // another request may have confirmed the read before its heartbeats
		if err != nil || !old.lease.use() {
			t.Fatalf("the leader has no lease after a read (%v)", err)
		}
		c.crash()
		if _, took := c.successor(); old.lease.use() || time.Since(asked) < 500*time.Millisecond || took > 600*time.Millisecond {
			t.Errorf("another node leads after %v, want just after the lease of 500ms", took)
		}
	})
}

// During a rolling restart, the followers may already have a shorter heartbeat timeout than the leader.
func TestLeaseWithShorterTimeoutsOfFollowers(t *testing.T) {
	for _, early := range []bool{true, false} {
		with := func(cfg *Config) {
			if cfg.NoEarlyElections = !early; cfg.Bootstrap {
				cfg.Timing.HeartbeatTimeout = 20 * time.Second
			}
		}
		inWatchedCluster(t, 3, with, func(t *testing.T, c *watchedCluster) {
			old := c.nodes[0]
			old.lease.use()
			time.Sleep(5 * time.Second)
			c.cut(0, "n0")
			c.successor()
			elected := time.Now()
			if old.lease.use() {
				t.Errorf("early elections %t: the former leader still has its lease", early)
			}
			if time.Sleep(time.Second); !early && old.lease.ledUntil(c.term, "n3").After(elected) {
				t.Error("the former leader would tell a follower that it has no successor")
			}
		})
	}
}

// The winner's requests must count as a transfer again when a leader asks for one.
func TestTransferAfterEarlyElection(t *testing.T) {
	inWatchedCluster(t, 3, nil, func(t *testing.T, c *watchedCluster) {
		c.crash()
		winner, _ := c.successor()
		c.setFault(nil)
		for _, to := range []string{"n0", winner.ID()} {
			time.Sleep(3 * time.Second)
			if _, err := c.leader().MoveLeadership(t.Context(), to); err != nil {
				t.Fatalf("transfer to %s: %v", to, err)
			}
		}
		if got := c.leader(); got != winner || got.Term() != c.term+3 {
			t.Errorf("%s leads in term %d, want %s in %d", got.ID(), got.Term(), winner.ID(), c.term+3)
		}
	})
}

func TestEarlyElectionIsNoTransfer(t *testing.T) {
	var lost, replaced atomic.Int32
	count := func(cfg *Config) {
		if cfg.Nonvoter = cfg.ID == "n3"; cfg.Bootstrap {
			return
		}
		cfg.OnEvent = func(e Event) {
			if e.Kind == LeaderLost {
				lost.Add(1)
			}
			if e.Kind == LeaderReplaced {
				replaced.Add(1)
			}
		}
	}
	inWatchedCluster(t, 4, count, func(t *testing.T, c *watchedCluster) {
		c.crash()
		time.Sleep(400 * time.Millisecond)
		if lost.Load() != 3 || replaced.Load() != 0 {
			t.Errorf("%d followers report a lost leader and %d a transfer, want 3 and 0", lost.Load(), replaced.Load())
		}
	})
}

// A leader and a follower that are cut off together cannot know that the others have yet to elect a leader.
func TestMaxStaleAfterEarlyElection(t *testing.T) {
	inWatchedCluster(t, 5, nil, func(t *testing.T, c *watchedCluster) {
		c.cut(0, "n0", "n1")
		c.reset()
		winner, _ := c.successor()
		c.put(winner, "k", "new")
		const wait = 200 * time.Millisecond
		time.Sleep(wait)
		if age, err := c.nodes[1].read(t, time.Second, ReadOptions{}); err != nil || age < wait {
			t.Errorf("the state lacks a write of %v ago, and its age is %v (%v)", wait, age, err)
		}
	})
}

func TestSmallMaxStaleWithEarlyElections(t *testing.T) {
	for _, size := range []int{3, 5} {
		t.Run(fmt.Sprint(size), func(t *testing.T) {
			inWatchedCluster(t, size, nil, func(t *testing.T, c *watchedCluster) {
				for range 50 {
					time.Sleep(70 * time.Millisecond)
					if _, err := c.nodes[1].read(t, time.Second, ReadOptions{MaxStale: 120 * time.Millisecond, AskLeader: c.readIndexOf(c.nodes)}); err != nil {
						t.Fatal(err)
					}
				}
			})
		})
	}
}
