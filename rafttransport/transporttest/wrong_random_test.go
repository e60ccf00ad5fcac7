//go:build long

package transporttest

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"reflect"
	"regexp"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/rafttransport"
	"github.com/forkbikash/keyval/rafttransport/memtransport"
)

// The wrong transports must fail in every run, so the seed is fixed unless it is given.
func TestMain(m *testing.M) {
	if err := os.Setenv(SeedEnv, cmp.Or(os.Getenv(SeedEnv), "1")); err != nil {
		panic(err)
	}
	m.Run()
}

// wrongAtRandom break the generated rules. TestGeneratedRules has more of them.
var wrongAtRandom = map[string]wrong{
	"random":          sharesSendBuffer,
	"random-deadline": answersLate[raft.RequestVoteRequest](0),
	"random-strict": twist(func(t *twisted) { // decodes the id of each vote into one buffer
		var last atomic.Pointer[[]byte]
		t.send = func(c call) error {
			err := c.send()
			if resp, ok := c.resp.(*raft.RequestVoteResponse); ok && err == nil {
				if before := last.Swap(new(resp.ID)); before != nil {
					copy(*before, resp.ID)
				}
			}
			return err
		}
	}),
}

// sharesSendBuffer passes large entries through one buffer, which it unlocks before it sends them.
var sharesSendBuffer = twist(func(t *twisted) {
	var mu sync.Mutex
	var buffer []byte
	t.send = func(c call) error {
		if req, ok := c.req.(*raft.AppendEntriesRequest); ok && len(req.Entries) > 0 && len(req.Entries[0].Data) > 64<<10 {
			sent := *req
			sent.Entries, c.req = changed(req.Entries, func(*raft.Log) {}), &sent
			mu.Lock()
			buffer = append(buffer[:0], req.Entries[0].Data...)
			own := buffer
			mu.Unlock()
			time.Sleep(time.Millisecond)
			mu.Lock()
			sent.Entries[0].Data = bytes.Clone(own)
			mu.Unlock()
		}
		return c.send()
	}
})

// A report names the seed, what went wrong, and only the steps that it takes.
func TestFailureIsShrunk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		forgetful := twist(func(t *twisted) { // after its first snapshot, it loses the transfer flag
			var installed atomic.Bool
			t.receive = func(rpc *raft.RPC) {
				if vote, ok := rpc.Command.(*raft.RequestVoteRequest); ok && installed.Load() {
					vote.LeadershipTransfer = !vote.LeadershipTransfer
				}
				installed.CompareAndSwap(false, rpc.Reader != nil)
			}
		})
		err := Rule{generated: true, check: explore(false, calmPlans)}.Check(names(), forgetful(new(memtransport.Network)))
		want := regexp.MustCompile(`(?s)^seed \d+, step \d+ .*first in LeadershipTransfer.*\nThe nodes start,\n([^\n]*(InstallSnapshot|RequestVote)[^\n]*\n){2}Repeat the run with ` + SeedEnv)
		if err == nil || !want.MatchString(err.Error()) {
			t.Errorf("got %v, want a match of %s", err, want)
		}
	})
}

func TestSeedDecidesSteps(t *testing.T) {
	steps := func(seed uint64) string { return fmt.Sprint(everydayPlans(rand.New(rand.NewPCG(seed, 0)))[0].steps) }
	if first := steps(1); first != steps(1) || first == steps(2) {
		t.Error("want the same steps for the same seed, and others for another")
	}
}

func TestDataNamesItsStep(t *testing.T) {
	want := (&step{number: 3}).stamp(1, 100)
	got := slices.Concat(want[:43], (&step{number: 7}).stamp(1, 100)[:57])
	if err := sameBytes("it", got, want); err == nil || !contains(err, "from byte 43 on, where it has bytes from offset 0 of data of step 7") {
		t.Errorf("got %v, want the offset and the other step", err)
	}
}

func timedOut(err error) bool { return err != nil && contains(err, "no answer within") }

// answersLate answers a call after a timeout with the term of the request that timed out. The
// calls in between get their own responses, as if they used the other slots of a pool.
func answersLate[Request any](between int64) wrong {
	return twist(func(t *twisted) {
		var late atomic.Uint64
		var calls atomic.Int64
		t.send = func(c call) error {
			err := c.send()
			if _, ok := c.req.(*Request); !ok {
				return err
			}
			if timedOut(err) {
				term, _ := identify(c.req)
				late.Store(term)
				calls.Store(0)
			} else if calls.Add(1) <= between {
				return err
			} else if term := late.Swap(0); term != 0 && err == nil {
				reflect.ValueOf(c.resp).Elem().FieldByName("Term").SetUint(term)
			}
			return err
		}
	})
}

// Each of wrongAtRandom passes all earlier rules.
func TestEachGeneratedRuleCatchesItsWrongTransport(t *testing.T) {
	skipInCI(t)
	for _, r := range randomRules() {
		synctest.Test(t, func(t *testing.T) {
			if got, err := firstBroken(Rules(), wrongAtRandom[r.Name](new(memtransport.Network))); got != r.Name {
				t.Errorf("the wrong transport for %s breaks %s first (%v)", r.Name, got, err)
			}
			time.Sleep(2 * forever)
		})
	}
}

// The generated rules find faults that need a size, a count or an order of events.
func TestGeneratedRules(t *testing.T) {
	skipInCI(t)
	keeps := func(most func(*raft.AppendEntriesRequest) int) wrong {
		return loses(func(r *raft.AppendEntriesRequest) { r.Entries = r.Entries[:min(len(r.Entries), most(r))] })
	}
	const everyday, timeouts, strict = 0, 1, 2
	for name, tc := range map[string]struct {
		rule  int
		wrong wrong
		says  string
	}{
		"too many entries":     {everyday, keeps(func(*raft.AppendEntriesRequest) int { return 4095 }), "it has 4095 entries"},
		"too many bytes":       {everyday, refusesAbove(15 << 20), "the message is too large"},
		"one huge buffer":      {everyday, ring(1, 8<<20), "copy them out of the receive buffer"},
		"16 large buffers":     {everyday, ring(16, 1<<20), "copy them out of the receive buffer"},
		"512 small buffers":    {everyday, ring(512, 1), "copy them out of the receive buffer"},
		"one vote buffer":      {everyday, sharesVote, "was still handling"},
		"one snapshot buffer":  {everyday, sharesSnapshot, "installed"},
		"writes to the log":    {everyday, afterEntries(func(r *raft.AppendEntriesRequest) { clear(r.Entries[0].Data) }), "the sender's log"},
		"clears the request":   {everyday, afterEntries(func(r *raft.AppendEntriesRequest) { r.Entries = nil }), "was changed"},
		"latest future":        {everyday, sharesFuture, "pipelined"},
		"pipeline drops field": {everyday, pipes(func(q *queue) error { q.change = func(f *queued) { f.sent.Leader = nil }; return nil }), "first in Leader"}, //nolint:staticcheck // still sent
		"skipped heartbeat":    {everyday, skipsHeartbeats, "the response is invented"},
		"never reconnects":     {everyday, wrongPeers["restart"], "is down"},
		"old address":          {everyday, wrongPeers["moved"], "times in"},
		"closed pipeline":      {everyday, reusesPipeline(false), "did not get its own response"},
		"late pipeline":        {timeouts, reusesPipeline(true), "did not get its own response"},
		"late entries":         {timeouts, answersLate[raft.AppendEntriesRequest](0), "did not get its own response"},
		"late in a pool":       {timeouts, answersLate[raft.AppendEntriesRequest](256), "did not get its own response"},
		"late pre-vote":        {timeouts, answersLate[raft.RequestPreVoteRequest](0), "did not get its own response"},
		"late snapshot":        {timeouts, answersLate[raft.InstallSnapshotRequest](0), "did not get its own response"},
		"late write":           {timeouts, writesLate, "the response of a failed call"},
		"no timeout":           {timeouts, misconfigured(func(c *rafttransport.Config) { c.Arg = "timeout=1h" }), "must fail within a minute"},
		"hangs":                {timeouts, wrongBasics["deadline"], "is still blocked"},
		"needless failure":     {strict, failsOnce, "although all nodes were healthy"},
		"disorder":             {strict, wrongBasics["pipeline-order"], "after a later one"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				r := randomRules()[tc.rule]
				if err := r.within(r.limit(patience), names(), tc.wrong(new(memtransport.Network))); err == nil || !contains(err, tc.says) {
					t.Errorf("got %v, want %q", err, tc.says)
				}
				time.Sleep(2 * forever)
			})
		})
	}
}

// skipsHeartbeats answers a heartbeat itself if it has sent entries in that term.
var skipsHeartbeats = twist(func(t *twisted) {
	var sent notes[uint64, bool]
	t.send = func(c call) error {
		if req, ok := c.req.(*raft.AppendEntriesRequest); ok && len(req.Entries) > 0 {
			sent.set(req.Term, true)
		} else if ok && req.PrevLogEntry == 0 && sent.get(req.Term) {
			return nil
		}
		return c.send()
	}
})

// failsOnce fails its 100th call. It has no pipelines, whose timeout for a slow reader would excuse that.
var failsOnce = twist(func(t *twisted) {
	var calls atomic.Int64
	t.pipeline = func(*queue) error { return raft.ErrPipelineReplicationNotSupported }
	t.send = func(c call) error {
		if calls.Add(1) == 100 {
			return errWrong
		}
		return c.send()
	}
})

// refusesAbove fails the requests with more data than most.
func refusesAbove(most int) wrong {
	return sends(func(_ *twisted, c call) error {
		size := 0
		if req, ok := c.req.(*raft.AppendEntriesRequest); ok {
			for _, l := range req.Entries {
				size += len(l.Data)
			}
		}
		if size > most {
			return errors.New("the message is too large")
		}
		return c.send()
	})
}

// afterEntries changes the sender's request once its entries are sent.
func afterEntries(change func(*raft.AppendEntriesRequest)) wrong {
	return sends(func(_ *twisted, c call) error {
		err := c.send()
		if req, ok := c.req.(*raft.AppendEntriesRequest); ok && len(req.Entries) > 0 {
			change(req)
		}
		return err
	})
}

var wrongPeers = map[string]wrong{
	"restart": twist(func(t *twisted) {
		var down notes[raft.ServerAddress, error]
		t.send = func(c call) error {
			if err := down.get(c.addr); err != nil {
				return err
			}
			err := c.send()
			if err != nil && contains(err, "no listener at that address") {
				down.set(c.addr, fmt.Errorf("%s is down", c.addr))
			}
			return err
		}
	}),
	"moved": twist(func(t *twisted) {
		var addrs notes[raft.ServerID, raft.ServerAddress]
		t.send = func(c call) error {
			c.addr = cmp.Or(addrs.get(c.id), c.addr)
			err := c.send()
			if err == nil {
				addrs.set(c.id, c.addr)
			}
			return err
		}
	}),
}

// sharesVote decodes the next vote into the struct of one that is not answered yet.
var sharesVote = twist(func(t *twisted) {
	var last *raft.RequestVoteRequest
	t.receive = func(rpc *raft.RPC) {
		if vote, ok := rpc.Command.(*raft.RequestVoteRequest); ok {
			if time.Sleep(time.Microsecond); last != nil {
				*last = *vote
			}
			last = vote
		}
	}
})

// sharesSnapshot reads ahead from all outgoing snapshots into one buffer.
var sharesSnapshot = twist(func(t *twisted) {
	var latest atomic.Pointer[[]byte]
	t.send = func(c call) error {
		if inner := c.data; inner != nil {
			c.data = readerFunc(func(p []byte) (int, error) {
				n, err := inner.Read(p)
				latest.Store(new(bytes.Clone(p[:n])))
				time.Sleep(time.Microsecond)
				copy(p[:n], *latest.Load())
				return n, err
			})
		}
		return c.send()
	}
})

// sharesFuture has futures that all return the latest response.
var sharesFuture = pipes(func(q *queue) error {
	var latest atomic.Pointer[raft.AppendEntriesResponse]
	q.judge = func(f *queued) {
		latest.Store(f.resp)
		f.read = latest.Load
	}
	return nil
})

// writesLate decodes a late response into the struct of the call that has failed.
var writesLate = twist(func(t *twisted) {
	var failed atomic.Pointer[raft.AppendEntriesResponse]
	t.send = func(c call) error {
		err := c.send()
		if resp, ok := c.resp.(*raft.AppendEntriesResponse); ok && timedOut(err) {
			failed.Store(resp)
		} else if before := failed.Swap(nil); before != nil {
			before.LastLog++
		}
		return err
	}
})

// ring copies the entries of at least some size into n buffers in turn.
func ring(n, least int) wrong {
	return twist(func(t *twisted) {
		var mu sync.Mutex
		buffers := make([][]byte, n)
		t.receive = func(rpc *raft.RPC) {
			mu.Lock()
			defer mu.Unlock()
			if req, ok := rpc.Command.(*raft.AppendEntriesRequest); ok && len(req.Entries) > 0 && len(req.Entries[0].Data) >= least {
				req.Entries[0].Data = append(buffers[0][:0], req.Entries[0].Data...)
				buffers = append(buffers[1:], req.Entries[0].Data)
			}
		}
	})
}

// reusesPipeline leaves the late response of a pipeline for the next one, after a timeout or else
// after Close.
func reusesPipeline(timeout bool) wrong {
	return twist(func(t *twisted) {
		var late atomic.Bool
		t.pipeline = func(q *queue) error {
			var waiting atomic.Int64
			var failed atomic.Bool
			stale, end := late.Swap(false), q.end
			q.change = func(*queued) { waiting.Add(1) }
			q.judge = func(f *queued) {
				waiting.Add(-1)
				if timedOut(f.err) {
					failed.Store(true)
				} else if stale {
					f.resp.LastLog++
				}
			}
			q.end = func() {
				late.Store(failed.Load() == timeout && (timeout || waiting.Load() > 0))
				end()
			}
			return nil
		}
	})
}

// Raft tolerates a network that loses, repeats and reorders messages, and so must the model.
func TestUnreliableNetworkPasses(t *testing.T) {
	for _, r := range randomRules()[:2] {
		synctest.Test(t, func(t *testing.T) {
			net := new(memtransport.Network)
			net.SetLink(memtransport.Any, memtransport.Any, memtransport.Link{Drop: 0.01, Duplicate: 0.05, Reorder: 0.05})
			if err := r.within(r.limit(patience), names(), net.Open); err != nil {
				t.Errorf("%s: %v", r.Name, err)
			}
			time.Sleep(2 * forever)
		})
	}
}

type zeros struct{}

func (zeros) Read(p []byte) (int, error) {
	clear(p)
	return len(p), nil
}

// wrongBasics make plain mistakes.
var wrongBasics = map[string]wrong{
	"append-entries": loses(func(r *raft.AppendEntriesRequest) {
		r.Entries = changed(r.Entries, func(l *raft.Log) { l.Extensions = nil })
	}),
	"append-entries-answer":   forgets(func(r *raft.AppendEntriesResponse) { r.NoRetryBackoff = false }),
	"request-vote":            loses(func(r *raft.RequestVoteRequest) { r.LeadershipTransfer = false }),
	"request-vote-answer":     forgets(func(r *raft.RequestVoteResponse) { r.Term = uint64(uint32(r.Term)) }),
	"request-pre-vote":        loses(func(r *raft.RequestPreVoteRequest) { r.LastLogIndex, r.LastLogTerm = r.LastLogTerm, r.LastLogIndex }),
	"request-pre-vote-answer": forgets(func(r *raft.RequestPreVoteResponse) { r.Granted = false }),
	"timeout-now":             loses(func(r *raft.TimeoutNowRequest) { r.ProtocolVersion = 0 }),
	"timeout-now-answer":      forgets(func(r *raft.TimeoutNowResponse) { r.ProtocolVersion = 0 }),
	"install-snapshot":        loses(func(r *raft.InstallSnapshotRequest) { r.ConfigurationIndex = 0 }),
	"install-snapshot-answer": forgets(func(r *raft.InstallSnapshotResponse) { r.Term = 0 }),
	"zero-fields":             forgets(func(r *raft.AppendEntriesResponse) { r.LastLog = max(r.LastLog, 1) }),
	"unused-fields": loses(func(r *raft.AppendEntriesRequest) {
		r.Entries = changed(r.Entries, func(l *raft.Log) { l.AppendedAt = time.Unix(0, max(0, l.AppendedAt.UnixNano())) })
	}),
	"answer-reused": sends(func(_ *twisted, c call) error {
		resp, ok := c.resp.(*raft.AppendEntriesResponse)
		before := ok && resp.Success
		err := c.send()
		if before {
			resp.Success = true
		}
		return err
	}),

	"no-listener": sends(func(_ *twisted, c call) error {
		if err := c.send(); err != nil && !contains(err, "no listener at that address") {
			return err
		}
		return nil
	}),
	"deadline": sends(func(_ *twisted, c call) error {
		err := c.send()
		if err != nil && contains(err, "no answer within") {
			time.Sleep(forever)
		}
		return err
	}),
	"heartbeat-only": loses(func(r *raft.AppendEntriesRequest) {
		if len(r.Entries) == 0 {
			r.LeaderCommitIndex = 0
		}
	}),
	"pipeline-order": pipes(func(q *queue) error {
		q.early = func(f *queued) time.Duration { return time.Duration(f.req.PrevLogEntry%2) * time.Millisecond }
		return nil
	}),
	"pipeline-answers": pipes(func(q *queue) error {
		q.judge = func(f *queued) {
			if f.req.PrevLogEntry%16 == 2 {
				f.resp.LastLog = 1
			}
		}
		return nil
	}),
	"pipeline-peer-gone": pipes(func(q *queue) error {
		q.judge = func(f *queued) { f.resp.Success = true }
		return nil
	}),
	"pipeline-deadline": pipes(func(q *queue) error {
		q.judge = func(f *queued) {
			if f.err != nil && contains(f.err, "no answer within") {
				<-q.ctx.Done()
			}
		}
		return nil
	}),

	"snapshot-ends-early": installs(func(c call, _ int64) error {
		c.data = io.MultiReader(c.data, zeros{})
		return c.send()
	}),
	"snapshot-empty": installs(func(c call, size int64) error {
		if size == 0 {
			return errors.New("there is nothing to send")
		}
		return c.send()
	}),
	"snapshot-short-reads": installs(func(c call, size int64) error { // mistakes a short read for the end
		first := make([]byte, min(size, 100))
		n, err := c.data.Read(first)
		if n < len(first) && err == nil {
			return io.ErrUnexpectedEOF
		}
		c.data = io.MultiReader(bytes.NewReader(first[:n]), c.data)
		return c.send()
	}),
	"snapshot-eof-with-data": installs(func(c call, _ int64) error {
		inner := c.data
		c.data = readerFunc(func(p []byte) (int, error) {
			n, err := inner.Read(p)
			if err != nil {
				n = 0
			}
			return n, err
		})
		return c.send()
	}),
}

func TestGeneratedRulesFindPlainMistakes(t *testing.T) {
	skipInCI(t)
	advice := []string{"timeout-now-answer", "unused-fields", "pipeline-order"}
	for name, wrong := range wrongBasics {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				rules := randomRules()[:2]
				if slices.Contains(advice, name) {
					rules = randomRules()[2:]
				}
				if got, _ := firstBroken(rules, wrong(new(memtransport.Network))); got == "none" {
					t.Error("the wrong transport passes")
				}
				time.Sleep(2 * forever)
			})
		})
	}
}
