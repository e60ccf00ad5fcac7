package transporttest

import (
	"errors"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/rafttransport"
	"github.com/forkbikash/keyval/rafttransport/memtransport"
)

const peerClosed = "the peer has closed"

// wrongCloses break the rules about closing.
var wrongCloses = map[string]wrong{
	"reopen": twist(func(t *twisted) {
		t.close = func() error {
			time.Sleep(forever)
			return nil
		}
	}),
	"close-twice": twist(func(t *twisted) {
		closed := false
		t.close = func() error {
			if closed {
				return errors.New("it is closed already")
			}
			closed = true
			return nil
		}
	}),
	"after-close": sends(func(t *twisted, c call) error {
		if t.ctx.Err() != nil {
			return nil
		}
		return c.send()
	}),
	"close-calls": twist(func(t *twisted) {
		t.send = func(c call) error {
			late := t.ctx.Err() != nil
			err := c.send()
			if !late && t.ctx.Err() != nil {
				time.Sleep(forever)
			}
			return err
		}
	}),
	"close-callers": sends(func(_ *twisted, c call) error {
		err := c.send()
		if _, ok := c.req.(*raft.RequestVoteRequest); ok && err != nil && contains(err, peerClosed) {
			time.Sleep(forever)
		}
		return err
	}),
	"close-pipeline": twist(func(t *twisted) {
		t.pipeline = func(q *queue) error {
			q.judge = func(f *queued) {
				if t.ctx.Err() != nil && f.req.PrevLogEntry == 1 { // otherwise they would all sleep in sequence
					time.Sleep(forever)
				}
			}
			return nil
		}
	}),
	"snapshot-closed": twist(func(t *twisted) {
		t.receive = func(rpc *raft.RPC) {
			if inner := rpc.Reader; inner != nil {
				rpc.Reader = readerFunc(func(p []byte) (int, error) {
					n, err := inner.Read(p)
					if err != nil && contains(err, peerClosed) {
						time.Sleep(forever)
					}
					return n, err
				})
			}
		}
	}),
	"close-consumer": twist(func(t *twisted) {
		t.receive = func(*raft.RPC) {}
		closed := false
		t.close = func() error {
			t.work.Wait()
			if !closed {
				close(t.consumer)
			}
			closed = true
			return nil
		}
	}),
	"respond": func(n *memtransport.Network) rafttransport.Opener {
		var caller atomic.Pointer[twisted]
		return twist(func(t *twisted) {
			if t.config.ID == "a" {
				caller.Store(t)
			}
			unbufferedResponses(t, func() <-chan struct{} { return caller.Load().ctx.Done() })
		})(n)
	},
	"respond-closed": twist(func(t *twisted) { unbufferedResponses(t, t.ctx.Done) }),
	"close-goroutines": twist(func(t *twisted) {
		t.close = func() error {
			go time.Sleep(forever)
			return nil
		}
	}),
}

// unbufferedResponses makes Respond block once gone is closed.
func unbufferedResponses(t *twisted, gone func() <-chan struct{}) {
	t.receive = func(rpc *raft.RPC) {
		answers, unbuffered, gone := rpc.RespChan, make(chan raft.RPCResponse), gone()
		rpc.RespChan = unbuffered
		go func() {
			select {
			case a := <-unbuffered:
				answers <- a
			case <-gone:
				time.Sleep(forever)
				select {
				case <-unbuffered:
				case <-time.After(time.Hour):
				}
			}
		}()
	}
}
