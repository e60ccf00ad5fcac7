package transporttest

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"sync"

	"github.com/hashicorp/raft"
)

// wrongStreams break the rules about heartbeats, pipelines and snapshots.
var wrongStreams = map[string]wrong{
	"heartbeat": sends(func(_ *twisted, c call) error {
		if req, ok := c.req.(*raft.AppendEntriesRequest); ok && len(req.Addr) == 0 && len(req.Entries) == 0 { // knows only newer nodes
			sent := *req
			sent.PrevLogEntry = 1
			c.req = &sent
		}
		return c.send()
	}),
	"heartbeat-passes-append": alone(func(req any) bool { _, ok := req.(*raft.AppendEntriesRequest); return ok }),
	"heartbeat-passes-snapshot": twist(func(t *twisted) {
		transfer := make(chan struct{}, 1)
		t.send = func(c call) error {
			switch c.req.(type) {
			case *raft.InstallSnapshotRequest:
				transfer <- struct{}{}
				defer func() { <-transfer }()
			case *raft.AppendEntriesRequest:
				transfer <- struct{}{}
				<-transfer
			}
			return c.send()
		}
	}),

	"pipeline": pipes(func(*queue) error { return fmt.Errorf("no pipeline: %w", raft.ErrPipelineReplicationNotSupported) }),
	"pipeline-error": pipes(func(q *queue) error {
		q.judge = func(f *queued) {
			if f.err != nil && contains(f.err, "not today") {
				f.err = nil
			}
		}
		return nil
	}),
	"pipeline-bounded": pipes(func(q *queue) error {
		q.slots = make(chan struct{}, 2*most)
		return nil
	}),
	"pipeline-deserted": pipes(func(q *queue) error {
		q.slots, q.done = make(chan struct{}, 2), make(chan raft.AppendFuture)
		return nil
	}),
	"pipeline-unread": pipes(func(q *queue) error {
		q.done = make(chan raft.AppendFuture)
		return nil
	}),
	"pipeline-close": pipes(func(q *queue) error {
		q.end = func() {}
		return nil
	}),
	"snapshot-size": installs(func(c call, _ int64) error {
		err := c.send()
		if err == nil {
			_, err = io.Copy(io.Discard, c.data)
		}
		return err
	}),
	"snapshot-fails": installs(func(c call, _ int64) error {
		inner, failed := c.data, false
		c.data = readerFunc(func(p []byte) (int, error) {
			n, err := inner.Read(p)
			failed = failed || err != nil && err != io.EOF
			return n, err
		})
		if err := c.send(); !failed {
			return err
		}
		return errWrong
	}),
	"snapshot-streamed": installs(func(c call, size int64) error {
		all, err := io.ReadAll(io.LimitReader(c.data, size))
		c.data = io.MultiReader(bytes.NewReader(all), errorReader{err})
		return c.send()
	}),
	"snapshot-refused": twist(func(t *twisted) { // responds only after the snapshot
		t.receive = func(rpc *raft.RPC) {
			req, ok := rpc.Command.(*raft.InstallSnapshotRequest)
			if !ok || req.Size == 0 {
				return
			}
			read, ctx, answers, early := rpc.Reader, t.ctx, rpc.RespChan, make(chan raft.RPCResponse, 1)
			over := make(chan struct{})
			var once sync.Once
			rpc.RespChan = early
			rpc.Reader = readerFunc(func(p []byte) (int, error) {
				n, err := read.Read(p)
				if err != nil {
					once.Do(func() { close(over) })
				}
				return n, err
			})
			t.work.Go(func() {
				select {
				case <-over:
				case <-ctx.Done():
					return
				}
				select {
				case a := <-early:
					answers <- a
				case <-ctx.Done():
				}
			})
		}
	}),
	"snapshot-large": installs(func(c call, _ int64) error { // its chunks are numbered in one byte
		c.data = io.LimitReader(c.data, 256<<16)
		return c.send()
	}),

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

type errorReader struct{ err error }

func (r errorReader) Read([]byte) (int, error) {
	if r.err == nil {
		return 0, io.EOF
	}
	return 0, r.err
}

// pipes changes pipelines.
func pipes(change func(*queue) error) wrong {
	return twist(func(t *twisted) { t.pipeline = change })
}

// installs replaces the sending of snapshots.
func installs(do func(c call, size int64) error) wrong {
	return sends(func(_ *twisted, c call) error {
		if req, ok := c.req.(*raft.InstallSnapshotRequest); ok {
			return do(c, req.Size)
		}
		return c.send()
	})
}

// wrongMemory break the rules about memory ownership.
var wrongMemory = map[string]wrong{
	"request-not-kept": shares(func(arrived, sent *raft.AppendEntriesRequest) { arrived.Entries = sent.Entries }, nil),
	"request-not-lent": shares(nil, func(arrived, sent *raft.AppendEntriesRequest) {
		if arrived.Term == 0 {
			*sent = *arrived
		}
	}),
	"answer-not-lent": twist(func(t *twisted) { // keeps each id once
		var ids notes[string, []byte]
		t.send = func(c call) error {
			err := c.send()
			if resp, ok := c.resp.(*raft.AppendEntriesResponse); ok && err == nil {
				if ids.get(string(resp.ID)) == nil {
					ids.set(string(resp.ID), resp.ID)
				}
				resp.ID = ids.get(string(resp.ID))
			}
			return err
		}
	}),
	"snapshot-released": twist(func(t *twisted) { // drains the reader later
		var unread notes[string, io.Reader]
		t.send = func(c call) error {
			err := c.send()
			if c.data != nil {
				unread.set("last", c.data)
			}
			return err
		}
		t.close = func() error {
			if data := unread.get("last"); data != nil {
				_, _ = data.Read(make([]byte, 1))
			}
			return nil
		}
	}),
}

// shares maps received data to what was sent, which no correct transport can.
func shares(arriving, answered func(arrived, sent *raft.AppendEntriesRequest)) wrong {
	var mu sync.Mutex
	var sent, arrived *raft.AppendEntriesRequest
	return twist(func(t *twisted) {
		t.pipeline = func(*queue) error { return nil }
		t.send = func(c call) error {
			req, ok := c.req.(*raft.AppendEntriesRequest)
			if ok {
				mu.Lock()
				sent = req
				mu.Unlock()
			}
			err := c.send()
			if ok && answered != nil {
				mu.Lock()
				defer mu.Unlock()
				answered(arrived, sent)
			}
			return err
		}
		t.receive = func(rpc *raft.RPC) {
			req, ok := rpc.Command.(*raft.AppendEntriesRequest)
			if !ok {
				return
			}
			mu.Lock()
			defer mu.Unlock()
			arrived = req
			if arriving != nil {
				arriving(arrived, sent)
			}
		}
	})
}
