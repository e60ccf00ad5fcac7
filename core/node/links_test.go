package node

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/core/command"
	"github.com/forkbikash/keyval/core/internal/await"
)

// linkFault decides how long a request with the given bytes of entries takes, and whether it then fails.
type linkFault func(from, to string, bytes uint64) (time.Duration, error)

// faultyLink applies a fault to requests with entries, heartbeats and requests for votes.
type faultyLink struct {
	heartbeatLink
	fault   *atomic.Pointer[linkFault]
	changed *await.Signal // ends the delays
}

func (l faultyLink) pass(to raft.ServerID, request any) error {
	changed, fault := l.changed.Next(), l.fault.Load()
	if fault == nil || *fault == nil {
		return nil
	}
	delay, err := (*fault)(strings.TrimPrefix(string(l.LocalAddr()), "raft-"), string(to), payloadBytes(request))
	if delay > 0 {
		await.SleepOrWake(context.Background(), delay, changed)
	}
	return err
}

func (l faultyLink) AppendEntries(id raft.ServerID, target raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	if err := l.pass(id, args); err != nil {
		return err
	}
	return l.heartbeatLink.AppendEntries(id, target, args, resp)
}

func (l faultyLink) RequestVote(id raft.ServerID, target raft.ServerAddress, args *raft.RequestVoteRequest, resp *raft.RequestVoteResponse) error {
	if err := l.pass(id, args); err != nil {
		return err
	}
	return l.heartbeatLink.RequestVote(id, target, args, resp)
}

// clusterOnFaultyLinks is like clusterOnDisks, and returns a function that sets the fault of all links.
func (net *network) clusterOnFaultyLinks(size int, with func(*Config)) (nodes []*testNode, setFault func(linkFault)) {
	net.t.Helper()
	fault, changed := new(atomic.Pointer[linkFault]), new(await.Signal)
	nodes = net.clusterOnDisks(size, with, func(cfg *Config) {
		if inner := net.wrap; cfg.Bootstrap {
			net.wrap = func(l raft.LoopbackTransport) raft.Transport {
				return faultyLink{inner(l).(heartbeatLink), fault, changed}
			}
		}
	})
	return nodes, func(f linkFault) {
		fault.Store(&f)
		changed.Send()
	}
}

// A leader whose disk blocks Raft's main loop does not step down when it loses its quorum. It must not tell
// the follower that it still reaches that nothing has changed.
func TestLeaderWithoutQuorumKeepsNoFollowerFresh(t *testing.T) {
	bubble(t, func(t *testing.T, net *network) {
		nodes, setFault := net.clusterOnFaultyLinks(5, func(c *Config) { c.KeepSlowLeader = true })
		hung, follower := nodes[0], nodes[1]
		follower.MarkCatchUp(0)
		time.Sleep(3 * time.Second)
		setSync(time.Hour, hung)
		defer setSync(0, hung)
		hung.raft.Barrier(0)
		time.Sleep(100 * time.Millisecond)
		setFault(func(from, to string, _ uint64) (time.Duration, error) {
			if (from <= "n1") != (to <= "n1") {
				return 0, errors.New("no route")
			}
			return 0, nil
		})
		net.awaitWrite(nodes[2:]...)
		const wait = 3 * time.Second
		time.Sleep(wait)
		if hung.raft.State() != raft.Leader || follower.Get([]byte("last")).Found {
			t.Fatalf("the former leader is a %v, or its follower has the write", hung.raft.State())
		}
		if age, err := follower.read(t, time.Second, ReadOptions{}); err != nil || age < wait {
			t.Errorf("the state lacks a write of %v ago, and its age is %v (%v)", wait, age, err)
		}
	})
}

// dropLarge is the fault of links that lose large packets, if bad returns true for them.
func dropLarge(bad func(from, to string) bool) linkFault {
	return func(from, to string, bytes uint64) (time.Duration, error) {
		if bytes <= 1400 || !bad(from, to) {
			return 0, nil
		}
		return 10 * time.Second, errors.New("timed out")
	}
}

// thin is like dropLarge, for links that carry the given bytes per second.
func thin(rate uint64, bad func(from, to string) bool) linkFault {
	return func(from, to string, bytes uint64) (time.Duration, error) {
		if !bad(from, to) {
			return 0, nil
		}
		return time.Duration(bytes) * time.Second / time.Duration(rate), nil
	}
}

func ofLeader(from, to string) bool { return from == "n0" || to == "n0" }

// linkCase is a fault that begins before the leader n0 gets a large write.
type linkCase struct {
	name  string
	size  int
	fault linkFault
	want  string // the members of which one takes over; empty if n0 stays
}

func (c linkCase) run(t *testing.T) {
	bubble(t, func(t *testing.T, net *network) {
		var yields atomic.Uint64
		nodes, setFault := net.clusterOnFaultyLinks(c.size, func(cfg *Config) {
			cfg.Timing.CommitTimeout = time.Second // fewer idle requests
			cfg.OnEvent = func(e Event) {
				if e.Kind == LeaderYielded {
					yields.Add(1)
				}
			}
		})
		term, elections := net.leader().Term(), uint64(min(len(c.want), 1))
		time.Sleep(time.Second) // until all have the same log
		setFault(c.fault)
		go nodes[0].Propose(t.Context(), command.Write(command.Put([]byte("k"), make([]byte, 100<<10)))) //nolint:errcheck // it may be lost
		time.Sleep(16 * time.Second)
		if c.want != "" {
			if leader, took := net.awaitWrite(nodes[1:]...); took > time.Second || !strings.Contains(c.want, leader.ID()) {
				t.Errorf("%s accepted a write after another %v, want one of %s at once", leader.ID(), took, c.want)
			}
		}
		time.Sleep(15 * time.Second)
		setFault(nil)
		if got := net.leader().Term() - term; got != elections || yields.Load() != elections {
			t.Errorf("got %d elections and %d events, want %d", got, yields.Load(), elections)
		}
		net.put(net.leader(), "healed", "v")
		net.awaitKey(nodes[0], "healed", "v")
	})
}

func TestLeaderWhoseEntriesAreDroppedYields(t *testing.T) {
	linkCase{size: 3, fault: dropLarge(ofLeader), want: "n1 n2"}.run(t)
}

func TestLeaderThatFollowersCannotReach(t *testing.T) {
	toLeader := func(_, to string) bool { return to == "n0" }
	for _, tc := range []struct {
		name      string
		blocked   func(from, to string) bool
		drained   []string
		elections uint64
		unready   string
	}{
		{"its port is blocked", toLeader, nil, 1, ""},
		{"one follower is blocked", func(from, _ string) bool { return from == "n1" }, nil, 0, "n1"},
		{"all ports are blocked", func(_, _ string) bool { return true }, nil, 0, "n1n2"},
		{"only the leader can connect", func(from, to string) bool { return from+to != "n0n2" }, nil, 1, "n1"},
		{"the others are drained", toLeader, []string{"n1", "n2"}, 0, "n1n2"},
		{"short outages", func(_, to string) bool { return to == "n0" && time.Now().Unix()%5 > 0 }, nil, 0, ""},
	} {
		t.Run(tc.name, func(t *testing.T) {
			bubble(t, func(t *testing.T, net *network) {
				var broken atomic.Bool
				nodes := net.clusterOnDisks(3, func(cfg *Config) {
					cfg.Timing.CommitTimeout = time.Second // fewer idle requests
					cfg.Ping = func(_ context.Context, to Peer) error {
						if broken.Load() && tc.blocked(cfg.ID, to.ID) {
							return errors.New("connection refused")
						}
						return nil
					}
				})
				for _, id := range tc.drained {
					if err := nodes[0].SetDrained(t.Context(), id, true); err != nil {
						t.Fatal(err)
					}
				}
				unready := func() (ids string) {
					for _, n := range nodes {
						if n.MarkCatchUp(0); slices.ContainsFunc(n.Ready(), func(c Check) bool { return !c.OK }) {
							ids += n.ID()
						}
					}
					return ids
				}
				term := nodes[0].Term()
				broken.Store(true)
				time.Sleep(40 * time.Second)
				if got := net.leader().Term() - term; got != tc.elections || unready() != tc.unready {
					t.Errorf("got %d elections and %q not ready, want %d and %q", got, unready(), tc.elections, tc.unready)
				}
				broken.Store(false)
				if time.Sleep(2 * time.Second); unready() != "" {
					t.Errorf("after the fault, %q is not ready", unready())
				}
			})
		})
	}
}
