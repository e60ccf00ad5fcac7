package transporttest

import (
	"errors"
	"io"
	"reflect"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/rafttransport/memtransport"
)

// wrongLater break the rules about later exchanges, late responses and large entries.
var wrongLater = map[string]wrong{
	"entries-stable": recycles(true, func(req any) {
		if req, ok := req.(*raft.AppendEntriesRequest); ok && len(req.Entries) == 1 && len(req.Entries[0].Data) < 1<<10 {
			clear(req.Entries[0].Data)
		}
	}),
	"large-entries-stable": ring(4, 1<<20),
	"request-stable": recycles(false, func(req any) {
		if req, ok := req.(*raft.RequestPreVoteRequest); ok {
			clear(req.Addr)
		}
	}),
	"snapshot-stable": twist(func(t *twisted) { // all snapshots pass through one buffer
		var mu sync.Mutex
		buffer := make([]byte, 4<<10)
		t.receive = func(rpc *raft.RPC) {
			inner, at, end := rpc.Reader, 0, 0
			if req, ok := rpc.Command.(*raft.InstallSnapshotRequest); !ok || req.Size <= int64(len(buffer)) {
				mu.Lock()
				defer mu.Unlock()
				clear(buffer)
				return
			}
			rpc.Reader = readerFunc(func(p []byte) (int, error) {
				var fresh []byte
				if at == end {
					fresh = make([]byte, len(buffer))
					n, err := io.ReadAtLeast(inner, fresh, 1)
					if err != nil {
						return 0, err
					}
					at, end = 0, n
				}
				mu.Lock()
				defer mu.Unlock()
				copy(buffer, fresh)
				n := copy(p, buffer[at:end])
				at += n
				return n, nil
			})
		}
	}),
	"pipeline-stable": pipes(func(q *queue) error { // all futures return the latest response
		var latest atomic.Pointer[raft.AppendEntriesResponse]
		q.judge = func(f *queued) {
			latest.Store(f.resp)
			f.read = latest.Load
		}
		return nil
	}),
	"messages-stable": twist(func(t *twisted) { // decodes the id of each vote into one buffer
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
	"after-deadline":          answersLate[raft.RequestVoteRequest](0),
	"pipeline-after-deadline": reusesPipeline(true),
	"large-entry": loses(func(r *raft.AppendEntriesRequest) {
		r.Entries = changed(r.Entries, func(l *raft.Log) { l.Data = l.Data[:len(l.Data)%(32<<20)] })
	}),
	"largest-entry": sends(func(_ *twisted, c call) error {
		if req, ok := c.req.(*raft.AppendEntriesRequest); ok && len(req.Entries) > 0 && len(req.Entries[0].Data) >= 16<<20 {
			return errors.New("the message is too large")
		}
		return c.send()
	}),
}

// recycles passes earlier requests to spoil when another arrives: either those that were
// answered, or those that were not.
func recycles(answered bool, spoil func(req any)) wrong {
	return twist(func(t *twisted) {
		var mu sync.Mutex
		earlier := map[any]bool{} // whether the request was answered
		t.receive = func(rpc *raft.RPC) {
			mu.Lock()
			defer mu.Unlock()
			for req, done := range earlier {
				if done == answered {
					spoil(req)
				}
				if done {
					delete(earlier, req)
				}
			}
			req, responses, relay := rpc.Command, rpc.RespChan, make(chan raft.RPCResponse, 1)
			earlier[req], rpc.RespChan = false, relay
			go func() {
				select {
				case resp := <-relay:
					mu.Lock()
					earlier[req] = true
					mu.Unlock()
					responses <- resp
				case <-time.After(overlap): // it is copied, since the buffer is needed
					mu.Lock()
					delete(earlier, req)
					mu.Unlock()
					select {
					case resp := <-relay:
						responses <- resp
					case <-t.ctx.Done():
					}
				}
			}()
		}
	})
}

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
				late.Store(termOf(c.req))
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
					f.resp.Term = heldTerm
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

// A buffer is found even if only some requests use it, or only seldom.
func TestReusedBuffers(t *testing.T) {
	for name, wrong := range map[string]wrong{
		"a ring, in calls and pipelines": ring(512, 1),
		"only for batches": recycles(true, func(req any) {
			if req, ok := req.(*raft.AppendEntriesRequest); ok && len(req.Entries) > 1 {
				clear(req.Entries[1].Data)
			}
		}),
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				err := Rule{check: entriesStable}.within(patience, names(), wrong(new(memtransport.Network)))
				if err == nil || !contains(err, "copy them out of the receive buffer") {
					t.Errorf("got %v, want advice to copy the entries", err)
				}
				time.Sleep(2 * forever)
			})
		})
	}
}

// Each case of the rules about late responses catches a fault of its own.
func TestLateResponses(t *testing.T) {
	overwrites := twist(func(t *twisted) { // decodes the late response into the failed call's struct
		var failed atomic.Pointer[raft.AppendEntriesResponse]
		t.send = func(c call) error {
			err := c.send()
			if resp, ok := c.resp.(*raft.AppendEntriesResponse); ok && timedOut(err) {
				failed.Store(resp)
			} else if before := failed.Swap(nil); before != nil {
				before.Success = true
			}
			return err
		}
	})
	staysBroken := twist(func(t *twisted) {
		var broken atomic.Bool
		t.send = func(c call) error {
			if broken.Load() {
				return errWrong
			}
			err := c.send()
			broken.Store(timedOut(err))
			return err
		}
	})
	for name, tc := range map[string]struct {
		check func(*lab) error
		wrong wrong
		says  string
	}{
		"entries":         {afterDeadline, answersLate[raft.AppendEntriesRequest](0), "AppendEntriesRequest 100 got"},
		"pool":            {afterDeadline, answersLate[raft.AppendEntriesRequest](256), "AppendEntriesRequest 356 got"},
		"pre-vote":        {afterDeadline, answersLate[raft.RequestPreVoteRequest](0), "RequestPreVoteRequest 100 got"},
		"snapshot":        {afterDeadline, answersLate[raft.InstallSnapshotRequest](0), "InstallSnapshotRequest 100 got"},
		"failed call":     {afterDeadline, overwrites, "the response of a failed call"},
		"no recovery":     {afterDeadline, staysBroken, "after the late response"},
		"no timeout":      {afterDeadline, wrongCalls["deadline"], string(errNoTimeout)},
		"closed pipeline": {pipelineAfterDeadline, reusesPipeline(false), "AppendEntriesRequest 100 got"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				err := Rule{check: tc.check}.within(patience, names(), tc.wrong(new(memtransport.Network)))
				if err == nil || !contains(err, tc.says) || isUnchecked(err) != (name == "no timeout") {
					t.Errorf("got %v, want %q", err, tc.says)
				}
				time.Sleep(2 * forever)
			})
		})
	}
}

// The kit cannot see the listener of a transport that takes HOST:PORT, but does not use TCP.
func TestAddressWithoutTCPIsUnchecked(t *testing.T) {
	for _, r := range untrustedPeerRules() {
		if err := r.within(patience, new(ports).next, new(memtransport.Network).Open); !isUnchecked(err) {
			t.Errorf("%s: got %v, want it not checked", r.Name, err)
		}
	}
}
