package transporttest

import (
	"errors"
	"fmt"
	"io"
	"sync/atomic"

	"github.com/hashicorp/raft"
)

// bufferRules cover memory ownership. In-process transports break them most easily.
func bufferRules() []Rule {
	return []Rule{
		{Name: "request-not-kept", Description: "a received request does not change when the sender reuses its own", Reason: "Raft reuses its request for the next call.", Source: promised, check: requestNotKept},
		{Name: "request-not-lent", Description: "modifying a received request does not affect the sender's, which shares entries with its log", Reason: "A request's entries belong to the sender's log.", Source: promised, check: requestNotLent},
		{Name: "answer-not-lent", Description: "modifying a received response does not affect the responder's copy", Reason: "The responder may use its response again.", Source: promised, check: answerNotLent},
		{Name: "snapshot-released", Description: "the snapshot's reader is not used after InstallSnapshot returns, because Raft closes it", Reason: "A closed reader may fail or panic.", Source: promised, check: snapshotReleased},
	}
}

// scribble writes over all memory that req refers to.
func scribble(req *raft.AppendEntriesRequest) {
	for _, l := range req.Entries {
		clear(l.Data)
		clear(l.Extensions)
		*l = raft.Log{}
	}
	clear(req.Entries)
	clear(req.ID)
	clear(req.Addr)
	*req = raft.AppendEntriesRequest{}
}

func requestNotKept(l *lab) error {
	a, b, err := l.pair(answer)
	if err != nil {
		return err
	}
	send := func(by func(*raft.AppendEntriesRequest) error) error {
		req := filled(new(raft.AppendEntriesRequest))
		if err := by(req); err != nil {
			return err
		}
		scribble(req)
		return same("request", last(b.requests()), filled(new(raft.AppendEntriesRequest)))
	}
	return errors.Join(
		send(func(req *raft.AppendEntriesRequest) error {
			return a.ask(b, req, new(raft.AppendEntriesResponse), nil)
		}),
		a.pipe(b, func(p raft.AppendPipeline) error {
			return send(func(req *raft.AppendEntriesRequest) error {
				f, err := p.AppendEntries(req, new(raft.AppendEntriesResponse))
				if err != nil {
					return err
				}
				return f.Error()
			})
		}))
}

func requestNotLent(l *lab) error {
	a, b, err := l.pair(func(rpc raft.RPC) {
		scribble(rpc.Command.(*raft.AppendEntriesRequest))
		rpc.Respond(new(raft.AppendEntriesResponse), nil)
	})
	if err != nil {
		return err
	}
	req := filled(new(raft.AppendEntriesRequest))
	if err := a.ask(b, req, new(raft.AppendEntriesResponse), nil); err != nil {
		return err
	}
	return same("request", req, filled(new(raft.AppendEntriesRequest)))
}

func answerNotLent(l *lab) error {
	always := filled(new(raft.AppendEntriesResponse))
	a, b, err := l.pair(func(rpc raft.RPC) { rpc.Respond(always, nil) })
	if err != nil {
		return err
	}
	for range 2 {
		var got raft.AppendEntriesResponse
		if err := a.ask(b, filled(new(raft.AppendEntriesRequest)), &got, nil); err != nil {
			return err
		}
		if err := same("response", &got, filled(new(raft.AppendEntriesResponse))); err != nil {
			return err
		}
		clear(got.ID)
		clear(got.Addr)
	}
	return nil
}

// snapshotReleased stops the receiver in the middle of a snapshot.
func snapshotReleased(l *lab) error {
	const size = 64 << 20
	begun := newSignal()
	a, b, err := l.pair(func(raft.RPC) { begun.give() })
	if err != nil {
		return err
	}
	var returned, late atomic.Bool
	data := &tape{end: size}
	watched := readerFunc(func(p []byte) (int, error) {
		if returned.Load() {
			late.Store(true)
			return 0, io.ErrClosedPipe
		}
		return data.Read(p)
	})
	sent := make(chan error, 1)
	go func() {
		err := a.install(b, size, watched)
		returned.Store(true)
		sent <- err
	}()
	l.await(begun)
	if err := b.stop(); err != nil {
		return err
	}
	if err := <-sent; err == nil {
		return errors.New("got no error although the receiver has stopped")
	}
	if err := a.stop(); err != nil {
		return err
	}
	if late.Load() {
		return fmt.Errorf("the reader was used after InstallSnapshot returned, at byte %d", data.at)
	}
	return nil
}
