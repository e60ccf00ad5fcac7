//go:build long

package node

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"io"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/core/access"
	"github.com/forkbikash/keyval/core/command"
	pb "github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/node/internal/peers"
)

// thinLink limits the rate of entries and snapshots to n2.
type thinLink struct {
	heartbeatLink
	*thinness
}

type thinness struct {
	rate      atomic.Int64 // bytes per second; 0 for no limit
	down      atomic.Bool
	rejects   atomic.Bool // snapshots fail at their end
	snapshots atomic.Int64
}

func (l *thinness) pass(size int) {
	if rate := l.rate.Load(); rate > 0 {
		time.Sleep(time.Duration(size) * time.Second / time.Duration(rate))
	}
}

func (l thinLink) AppendEntries(id raft.ServerID, target raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	if id == "n2" && l.down.Load() {
		return errors.New("no route")
	}
	for _, e := range args.Entries {
		if id == "n2" {
			l.pass(len(e.Data))
		}
	}
	return l.heartbeatLink.AppendEntries(id, target, args, resp)
}

func (l thinLink) InstallSnapshot(id raft.ServerID, target raft.ServerAddress, args *raft.InstallSnapshotRequest, resp *raft.InstallSnapshotResponse, data io.Reader) error {
	if l.down.Load() {
		return errors.New("no route")
	}
	l.snapshots.Add(1)
	var all []byte
	for chunk := make([]byte, 4096); ; {
		n, err := data.Read(chunk)
		all = append(all, chunk[:n]...)
		if l.pass(n); errors.Is(err, io.EOF) {
			break
		} else if err != nil {
			return err
		}
	}
	if l.rejects.Load() {
		return errors.New("write: no space left on device")
	}
	return l.heartbeatLink.InstallSnapshot(id, target, args, resp, bytes.NewReader(all))
}

// thinCluster is a cluster that takes a snapshot every few seconds, and whose member n2 is behind a thinLink.
type thinCluster struct {
	*network
	*thinness
	leader, other, slow *testNode
}

func newThinCluster(net *network, with func(*Config)) thinCluster {
	c := thinCluster{network: net, thinness: new(thinness)}
	var inner func(raft.LoopbackTransport) raft.Transport
	nodes := net.clusterOnDisks(3, with, func(cfg *Config) {
		cfg.Timing.SnapshotInterval, cfg.Timing.SnapshotThreshold, cfg.Timing.TrailingLogs = 2*time.Second, 5, 10
		if inner == nil {
			inner = net.wrap
			net.wrap = func(l raft.LoopbackTransport) raft.Transport { return thinLink{inner(l).(heartbeatLink), c.thinness} }
		}
	})
	c.leader, c.other, c.slow = nodes[0], nodes[1], nodes[2]
	return c
}

// miss makes the member miss 1 MiB of keys, so that it needs a snapshot, and return at the given rate.
func (c thinCluster) miss(rate int64) {
	c.down.Store(true)
	time.Sleep(2 * time.Second)
	next := c.leader.raft.LastIndex() + 1
	for range 32 {
		c.put(c.leader, rand.Text(), randomValue(32<<10))
	}
	time.Sleep(5 * time.Second)
	c.await("the leader to truncate its log", func() bool {
		if first, err := c.leader.cfg.Store.FirstIndex(); err == nil && first > next {
			return true
		}
		c.put(c.leader, "k", "") // only a further snapshot truncates it
		return false
	})
	c.rate.Store(rate)
	c.down.Store(false)
}

func randomValue(size int) string {
	value := make([]byte, size)
	_, _ = rand.Read(value) // never fails
	return string(value)
}

// write writes 10 KiB per second until stop is called.
func (c thinCluster) write() (stop func()) {
	stopWrites := c.repeat(200*time.Millisecond, func(ctx context.Context) {
		_, _ = c.leader.Propose(ctx, command.Write(command.Put([]byte("k"), []byte(randomValue(2<<10)))))
	})
	return func() {
		stopWrites()
		c.rate.Store(0)
		time.Sleep(time.Minute) // for the request on the link
	}
}

func (c thinCluster) report() string {
	m := c.leader.Cluster().Members[2]
	return strings.TrimSuffix(m.Behind+": "+m.BehindRemedy, ": ")
}

func (c thinCluster) awaitReport(pattern string) []string {
	c.t.Helper()
	re := regexp.MustCompile(pattern)
	defer func() {
		if c.t.Failed() {
			c.t.Logf("the report is %q, after %d snapshots, in term %d", c.report(), c.snapshots.Load(), c.leader.Term())
		}
	}()
	c.await("a report like "+pattern, func() bool { return re.MatchString(c.report()) })
	return re.FindStringSubmatch(c.report())
}

func (c thinCluster) caughtUp() bool { return c.slow.applied().index+2 >= c.leader.applied().index }

func TestOneSnapshotIsEnough(t *testing.T) {
	bubble(t, func(t *testing.T, net *network) {
		c := newThinCluster(net, func(*Config) {})
		c.miss(30 << 10)
		defer c.write()()
		time.Sleep(15 * time.Second)
		found := c.awaitReport(`^behind by \S+KiB, receives a snapshot at (?:29|30)\S*KiB/s, and will catch up in about (\S+)$`)
		eta, err := time.ParseDuration(found[1])
		if err != nil {
			t.Fatal(err)
		}
		began := time.Now()
		c.awaitReport("receives the log at")
		c.await("n2 to catch up", c.caughtUp)
		if took := time.Since(began); (took - eta).Abs() > eta/4 {
			t.Errorf("it took %v, and %v were announced", took, eta)
		}
		if got := c.snapshots.Load(); got != 1 {
			t.Errorf("got %d snapshots, want 1", got)
		}
		time.Sleep(10 * time.Second)
		first, _ := c.leader.cfg.Store.FirstIndex()
		if kept := c.leader.raft.LastIndex() - first; kept > 50 || c.report() != "" {
			t.Errorf("afterwards the log has %d entries, and the report is %q", kept, c.report())
		}
	})
}

// Raft's replication to the replaced member goes on for one more request, beside that to the new one.
func TestOneSnapshotForAWipedMember(t *testing.T) {
	bubble(t, func(t *testing.T, net *network) {
		c := newThinCluster(net, func(*Config) {})
		c.kill(c.slow)
		c.miss(30 << 10)
		c.down.Store(true)
		wiped := c.config("n2")
		r := wiped.Record()
		r.Announce = true
		if _, err := c.leader.Join(t.Context(), r); err != nil {
			t.Fatal(err)
		}
		c.slow = c.start(wiped)
		c.down.Store(false)
		c.await("n2 to catch up", c.caughtUp)
		if time.Sleep(time.Minute); c.snapshots.Load() != 1 {
			t.Errorf("got %d snapshots, want 1", c.snapshots.Load())
		}
	})
}

// A member that falls behind while it responds needs no snapshot, even if it is briefly unreachable.
func TestLogIsKeptForASlowMember(t *testing.T) {
	bubble(t, func(t *testing.T, net *network) {
		c := newThinCluster(net, func(*Config) {})
		c.rate.Store(5 << 10)
		defer c.write()()
		c.awaitReport(`will not catch up, because it receives the log at \S+/s while clients write 10\S*KiB/s: give it`)
		c.down.Store(true)
		time.Sleep(30 * time.Second)
		if got := c.report(); got != "" {
			t.Errorf("a silent member is reported as %q", got)
		}
		c.down.Store(false)
		c.rate.Store(50 << 10)
		c.await("n2 to catch up", c.caughtUp)
		if got := c.snapshots.Load(); got != 0 {
			t.Errorf("got %d snapshots, want none", got)
		}
	})
}

func TestLogIsNotKept(t *testing.T) {
	for name, test := range map[string]struct {
		config func(*Config)
		then   func(thinCluster)
	}{
		"after a purge": {func(*Config) {}, func(c thinCluster) { c.awaitPurged(c.leader, c.purge("gone")) }},
		"for a member that stays silent": {func(*Config) {}, func(c thinCluster) {
			c.down.Store(true)
			time.Sleep(peers.CatchUpGrace)
		}},
		"on a full disk": {func(c *Config) { c.CheckLogSpace = spaceFor(new(atomic.Uint64)) }, func(thinCluster) {}},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T, net *network) {
				c := newThinCluster(net, test.config)
				c.miss(4 << 10)
				defer c.write()()
				c.awaitReport("a snapshot")
				needed := c.leader.positions()["n2"]
				test.then(c)
				time.Sleep(10 * time.Second)
				if first, _ := c.leader.cfg.Store.FirstIndex(); needed == 0 || first <= needed {
					t.Errorf("the log begins at %d, want after %d", first, needed)
				}
			})
		})
	}
}

func TestReportNamesTheCause(t *testing.T) {
	for want, harm := range map[string]func(thinCluster){
		`has stored nothing for at least 30s, and a write to its disk takes`:   func(c thinCluster) { setSync(time.Hour, c.slow) },
		`snapshots in a row have failed \(write, no space left on device\): c`: func(c thinCluster) { c.rejects.Store(true); c.miss(0) },
		`^behind by \S+, and is receiving a large request$`: func(c thinCluster) {
			c.rate.Store(20 << 10)
			c.put(c.leader, "k", randomValue(900<<10))
		},
		`^behind by 2\S*MiB, and is receiving one entry of 2MiB$`: func(c thinCluster) {
			c.rate.Store(40 << 10)
			_, _ = c.leader.Propose(c.t.Context(), command.Write(command.Put([]byte("a"), make([]byte, 1<<20)), command.Put([]byte("b"), make([]byte, 1<<20))))
		},
	} {
		bubble(t, func(_ *testing.T, net *network) {
			c := newThinCluster(net, func(*Config) {})
			harm(c)
			defer c.write()()
			defer setSync(0, c.slow)
			c.awaitReport(want)
		})
	}
}

// A member that falls far behind while it runs is not ready until it has caught up.
func TestMemberThatIsBehindIsNotReady(t *testing.T) {
	bubble(t, func(t *testing.T, net *network) {
		c := newThinCluster(net, func(*Config) {})
		problems := func() (all string) {
			for _, check := range c.slow.Ready() {
				all += check.Reason
			}
			return all
		}
		for _, change := range []*pb.Command{command.AddUser(&pb.User{Name: "root", Roles: []string{access.Root}}), command.Enforce(true)} {
			if r, err := c.leader.Propose(t.Context(), change); err != nil || r.Err != nil {
				t.Fatal(r.Err, err)
			}
		}
		enforced, _ := c.leader.State().Index()
		c.slow.MarkCatchUp(enforced)
		c.await("readiness", func() bool { return problems() == "" })
		c.rate.Store(2 << 10)
		stop := c.write()
		time.Sleep(10 * time.Second)
		if got := problems(); got != "" {
			t.Errorf("a few seconds behind: %s", got)
		}
		time.Sleep(time.Minute)
		if got := problems(); !strings.Contains(got, "behind the leader") {
			t.Errorf("a minute behind: got %q, want it to be behind the leader", got)
		}
		if err := c.slow.CheckAccessCurrent(); !errors.Is(err, ErrTooStale) || !strings.Contains(err.Error(), "behind the leader") {
			t.Errorf("a minute behind, reads fail with %v, want it to be behind the leader", err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
		defer cancel()
		ask := func(ctx context.Context, _ Peer) (uint64, error) { return c.leader.ReadIndex(ctx) }
		if _, err := c.slow.ReadBarrier(ctx, ReadOptions{Consistency: ReadLinearizable, AskLeader: ask}); !errors.Is(err, ErrTooStale) {
			t.Errorf("a minute behind, a linearizable read fails with %v, want %v", err, ErrTooStale)
		}
		stop()
		c.await("readiness", func() bool { return problems() == "" })
	})
}

// A member is reported even if nothing can be committed without it.
func TestReportWhileWritesWait(t *testing.T) {
	bubble(t, func(t *testing.T, net *network) {
		c := newThinCluster(net, func(*Config) {})
		setSync(time.Hour, c.other)
		defer setSync(0, c.other)
		c.rate.Store(20 << 10)
		defer time.Sleep(time.Minute)                                                                    // for the request on the link
		go c.leader.Propose(t.Context(), command.Write(command.Put([]byte("k"), make([]byte, 900<<10)))) //nolint:errcheck // it only occupies the link
		if time.Sleep(15 * time.Second); c.report() == "" {
			t.Error("writes have waited for the member for 15 s, and it is not reported")
		}
	})
}

func TestQuorumDoesNotCountMemberThatIsBehind(t *testing.T) {
	bubble(t, func(t *testing.T, net *network) {
		c := newThinCluster(net, func(*Config) {})
		c.miss(20 << 10)
		time.Sleep(time.Second) // it answers heartbeats, and is not reported as behind yet
		for name, err := range map[string]error{
			"demotion": c.leader.SetVoting(t.Context(), "n1", false),
			"removal":  c.leader.Remove(t.Context(), "n1", false),
		} {
			if refusal, ok := errors.AsType[*Refusal](err); !ok || refusal.Code != api.RefusedQuorum {
				t.Errorf("%s of the healthy follower: got %v, want the refusal %q", name, err, api.RefusedQuorum)
			}
		}
		if err := c.leader.SetVoting(t.Context(), "n2", false); err != nil {
			t.Errorf("demotion of the member that is behind: %v", err)
		}
		c.await("n2 to catch up", c.caughtUp)
	})
}

func TestFailingSnapshotsBackOff(t *testing.T) {
	bubble(t, func(t *testing.T, net *network) {
		c := newThinCluster(net, func(*Config) {})
		c.rejects.Store(true)
		c.miss(200 << 10) // a transfer takes 5 s
		if time.Sleep(2 * time.Minute); c.snapshots.Load() > 8 {
			t.Errorf("got %d transfers in two minutes, want at most 8", c.snapshots.Load())
		}
		c.rejects.Store(false)
		time.Sleep(peers.MaxSnapshotPause)
		c.await("n2 to catch up", c.caughtUp)
	})
}

// Attempts to transfer leadership to a member that is far behind stop writes for at most one election
// timeout.
func TestTransferToMemberThatIsBehind(t *testing.T) {
	for name, fallBehind := range map[string]func(thinCluster){
		"snapshot": func(c thinCluster) { c.miss(10 << 10) },
		"log": func(c thinCluster) {
			c.rate.Store(10 << 10)
			c.put(c.leader, "k", randomValue(512<<10))
		},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T, net *network) {
				c := newThinCluster(net, func(*Config) {})
				fallBehind(c)
				time.Sleep(time.Second)
				var err error
				for range 3 {
					_, err = c.leader.MoveLeadership(t.Context(), "n2")
				}
				if refusal, ok := errors.AsType[*Refusal](err); !ok || refusal.Code != api.RefusedBehind {
					t.Errorf("got %v, want the refusal %q", err, api.RefusedBehind)
				}
				if _, err := c.leader.Propose(t.Context(), command.Write(command.Put([]byte("k"), nil))); err != nil {
					t.Errorf("a write afterwards: %v", err)
				}
				c.rate.Store(0)
				c.await("the transfer once it has caught up", func() bool {
					time.Sleep(time.Second)
					_, err := c.leader.MoveLeadership(t.Context(), "n2")
					return err == nil
				})
			})
		})
	}
}

// A four-minute transfer is aborted once it is obsolete.
func TestUselessSnapshotIsAborted(t *testing.T) {
	for name, then := range map[string]func(thinCluster){
		"purge": func(c thinCluster) { c.awaitPurged(c.leader, c.purge("gone")) },
		"new leader": func(c thinCluster) {
			if _, err := c.leader.MoveLeadership(c.t.Context(), "n1"); err != nil {
				c.t.Fatal(err)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T, net *network) {
				c := newThinCluster(net, func(*Config) {})
				c.miss(4 << 10)
				defer c.write()()
				c.awaitReport("a snapshot")
				failed := c.leader.peerState("n2").Traffic.Failed
				then(c)
				time.Sleep(3 * time.Second)
				if c.leader.peerState("n2").Traffic.Failed == failed {
					t.Error("the transfer goes on")
				}
			})
		})
	}
}

// A member that is receiving a snapshot does not count toward a majority that could write without the
// leader.
func TestSlowLeaderStaysForMemberThatIsBehind(t *testing.T) {
	bubble(t, func(t *testing.T, net *network) {
		c := newThinCluster(net, func(*Config) {})
		c.miss(10 << 10)
		defer c.write()()
		c.awaitReport("a snapshot")
		term := c.leader.Term()
		setSync(4*time.Second, c.leader)
		defer setSync(0, c.leader)
		if time.Sleep(30 * time.Second); c.leader.Term() != term || c.leader.Yielded() != "" {
			t.Errorf("the leader has yielded, in term %d: %s", c.leader.Term(), c.leader.Yielded())
		}
	})
}

// stuckPipeline is a pipeline whose requests take forever to send, once stuck is set.
type stuckPipeline struct {
	raft.AppendPipeline
	stuck   *atomic.Bool
	sending *atomic.Int64
	closed  chan struct{}
}

func (p stuckPipeline) AppendEntries(args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) (raft.AppendFuture, error) {
	if !p.stuck.Load() {
		return p.AppendPipeline.AppendEntries(args, resp)
	}
	p.sending.Add(1)
	defer p.sending.Add(-1)
	select {
	case <-p.closed:
	case <-time.After(time.Minute):
	}
	return nil, raft.ErrPipelineShutdown
}

func (p stuckPipeline) Close() error {
	close(p.closed) // a second Close panics
	return p.AppendPipeline.Close()
}

// stuckLink has a stuckPipeline to n2.
type stuckLink struct {
	raft.LoopbackTransport
	pipeline stuckPipeline
}

func (l stuckLink) AppendEntriesPipeline(id raft.ServerID, target raft.ServerAddress) (raft.AppendPipeline, error) {
	inner, err := l.LoopbackTransport.AppendEntriesPipeline(id, target)
	if err != nil || id != "n2" || l.pipeline.stuck.Load() {
		return inner, err
	}
	l.pipeline.AppendPipeline, l.pipeline.closed = inner, make(chan struct{})
	return l.pipeline, nil
}

func TestFormerLeaderStopsSending(t *testing.T) {
	bubble(t, func(t *testing.T, net *network) {
		p := stuckPipeline{stuck: new(atomic.Bool), sending: new(atomic.Int64)}
		net.wrap = func(l raft.LoopbackTransport) raft.Transport { return stuckLink{l, p} }
		leader := net.cluster(3)[0]
		p.stuck.Store(true)
		net.await("a request to be stuck", func() bool { return p.sending.Load() > 0 })
		if _, err := leader.MoveLeadership(t.Context(), "n1"); err != nil {
			t.Fatal(err)
		}
		if time.Sleep(5 * time.Second); p.sending.Load() > 0 {
			t.Error("the former leader is still sending")
		}
	})
}

func TestCheckLeaderOnNodeThatIsBehind(t *testing.T) {
	bubble(t, func(t *testing.T, net *network) {
		c := newThinCluster(net, func(*Config) {})
		c.miss(1 << 10)
		defer c.write()()
		time.Sleep(2 * maxLeaderless)
		if err := c.slow.CheckLeader(); !errors.Is(err, ErrTooStale) {
			t.Errorf("got %v, want ErrTooStale", err)
		}
		if err := c.other.CheckLeader(); err != nil {
			t.Errorf("a current follower: %v", err)
		}
	})
}
