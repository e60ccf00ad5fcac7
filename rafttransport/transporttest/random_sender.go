package transporttest

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

// A stream sends the requests of a step to one peer, as one of Raft's goroutines does.
type stream struct {
	*cluster
	*step
	peer  int
	until time.Time // when it stops early

	done    int    // requests
	after   uint64 // the last entry that the peer has acknowledged
	serial  uint64
	asked   atomic.Bool  // the peer has received a request for its vote
	arrived atomic.Int64 // the position of the request that the peer received last

	req, resp any                       // the structs that Raft reuses
	shared    *atomic.Pointer[contents] // a candidate passes one request to all its calls
}

// send repeats a request that fails, and falls back from a pipeline to a call.
func (st *stream) send() {
	const slow, leastTries = 100 * time.Millisecond, 3
	from, what := st.member(st.from), "a request to "+nodeName(st.peer)
	if st.op == opPreVote && !hasPreVote(from.Transport) {
		return
	}
	piped, failures, since := st.op == opPipeline, 0, time.Now()
	for st.done < st.count && !st.late(st.done) && st.ctx.Err() == nil {
		began, err := time.Now(), errors.New("panic")
		st.watch(st.step, what, func() {
			if piped {
				err = st.pipeline(from, st.member(st.peer))
			} else {
				err = st.call(from, st.member(st.peer))
			}
		})
		piped = st.op == opPipeline && !piped && err == nil
		if err == nil || st.holding.Load() > 0 {
			failures, since = 0, time.Now()
		}
		if err == nil {
			continue
		}
		if time.Since(began) > slow {
			st.timedOut.Store(true)
		}
		st.doubt(st.step, fmt.Errorf("%s failed although all nodes were healthy: %w", what, err))
		if failures++; failures >= leastTries && time.Since(since) > st.giveUp {
			st.fail(st.step, fmt.Errorf("%s failed %d times in %v: %w", what, failures, st.giveUp, err))
		}
		time.Sleep(time.Millisecond << min(failures, 10))
	}
}

// late reports whether there is no time for request i, which is not one of the first.
func (st *stream) late(i int) bool { return i > st.faultAt && time.Now().After(st.until) }

// message records request i, whose entries follow after. One beyond the step's count has none.
func (st *stream) message(from, to *member, i int, after uint64, returned <-chan struct{}) *message {
	m := &message{stream: st, step: st.step, i: i, created: time.Now(), header: from.header, receiver: raft.Server{ID: to.id, Address: to.LocalAddr()}, returned: returned}
	if i == st.faultAt || st.always && i < st.count {
		m.fault = st.step.fault
	}
	term, r := st.term, st.details(uint64(i)<<8|uint64(st.peer))
	switch st.op {
	case opEntries, opPipeline:
		m.place = place{after, st.entries}
		if i > 0 && st.spread != falling {
			m.place.entries = 1 + r.IntN(st.entries)
		}
		// Two requests without entries in a row would be equal, and the first of a log a heartbeat.
		if i == st.count || i%2 == 1 && i < st.count-1 && after > 0 && st.spread != falling && r.IntN(3) == 0 {
			m.place.entries = 0
		}
	case opSnapshot:
		m.after = after + 1 + uint64(i)
	case opTimeoutNow:
		term = 0
	}
	st.serial++
	m.resp = m.response(to.header, st.serial<<2|uint64(st.peer))
	st.mu.Lock()
	defer st.mu.Unlock()
	st.sent[term] = append(st.sent[term], m)
	return m
}

// lend returns a request for the transport. The function checks that the transport has not written to
// the entries' data, which belongs to the log.
func (st *stream) lend(m *message) (req any, intact func()) {
	want := m.want().req
	if snapshot, ok := want.(*raft.InstallSnapshotRequest); ok {
		return shallowCopy(snapshot), func() {}
	}
	req = m.build().req
	var log []*raft.Log
	if req, ok := req.(*raft.AppendEntriesRequest); ok {
		for _, l := range req.Entries {
			log = append(log, new(*l))
		}
	}
	return req, func() {
		if len(log) == 0 {
			return
		}
		if err := sameEntries(false, log, want.(*raft.AppendEntriesRequest).Entries); err != nil {
			st.fail(st.step, fmt.Errorf("the transport wrote to the data of the sender's log: %w", err))
		}
	}
}

func (st *stream) call(from, to *member) error {
	returned := make(chan struct{})
	m := st.message(from, to, st.done, st.after, returned)
	defer m.cached.Store(nil)
	req, intact := st.lend(m)
	resp := bareAnswer(req)
	switch {
	case st.op == opVote || st.op == opPreVote:
		st.shared.CompareAndSwap(nil, &contents{req: req})
		req = st.shared.Load().req
	case st.op == opHeartbeat && st.req != nil:
		req, resp = st.req, st.resp
	case st.op <= opPipeline && st.req != nil && !st.strict: // advice keeps them for a later check
		*st.req.(*raft.AppendEntriesRequest) = *req.(*raft.AppendEntriesRequest)
		req, resp = st.req, st.resp
	}
	snapshot := newSource(m)
	err := ask(from.Transport, to.id, to.LocalAddr(), req, resp, snapshot)
	snapshot.closed.Store(true)
	left := shallowCopy(resp)
	close(returned)
	intact()
	st.req, st.resp = req, resp
	if err != nil {
		st.keep(keepsake{st.step, 0, func() error {
			if sameMessage(false, "", resp, left) != nil {
				return fmt.Errorf("the response of a failed call, which Raft reuses, changed later to %+v", resp)
			}
			return nil
		}})
		if st.resp = shallowCopy(left); st.op != opHeartbeat {
			st.req = nil
		}
		if m.fault == "" || m.fault == rejected {
			return err
		}
	} else if st.checkResponse(m, req, left); st.op <= opPipeline && m.resp.(*raft.AppendEntriesResponse).Success {
		st.after += uint64(m.place.entries)
	}
	st.done++
	return nil
}

// checkResponse checks what Raft reads after a request has succeeded.
func (st *stream) checkResponse(m *message, req, resp any) {
	who := fmt.Sprintf("request %d to %s", m.i+1, nodeName(st.peer))
	if !m.answered.Load() {
		st.fail(st.step, fmt.Errorf("%s succeeded, but the node had not answered it, or with an error: the response is invented, or belongs to another request", who))
	}
	if err := sameMessage(st.strict, "response", resp, m.resp); err != nil {
		st.fail(st.step, fmt.Errorf("%s did not get its own response: %w", who, err))
	}
	if st.strict {
		st.keep(keepsake{st.step, 0, func() error { return sameMessage(true, "response that arrived earlier", resp, m.resp) }})
	}
	if req, ok := req.(*raft.AppendEntriesRequest); ok {
		n := len(req.Entries)
		if req.Term != st.term || n != m.place.entries || n > 0 && req.Entries[n-1].Index != m.after+uint64(n) {
			st.fail(st.step, fmt.Errorf("%s was changed, but Raft reads its term and its last entry after the response", who))
		}
	}
}

// pipeline sends the remaining requests, and reads their futures, until one is no success.
func (st *stream) pipeline(from, to *member) error {
	p, err := from.AppendEntriesPipeline(to.id, to.LocalAddr())
	if err != nil {
		return nil //nolint:nilerr // Raft goes on with calls, and the rule pipeline checks the error
	}
	futures, stop, ended := p.Consumer(), make(chan struct{}), make(chan struct{})
	var sendErr error
	first, after := st.done, st.after
	go func() {
		defer close(ended)
		defer st.recoverPanic()
		sendErr = st.fill(p, from, to, first, after, stop)
	}()
	// A slow reader lets the transport run as far ahead as it will.
	for before := int64(-1); st.slowSender > 0 && st.arrived.Load() != before && !st.late(st.count); time.Sleep(st.slowSender * time.Duration(5+st.count/25)) {
		before = st.arrived.Load()
	}
	for reading, read := true, first; reading && (st.done < st.count || read < st.count); read++ {
		var idle <-chan time.Time
		if st.done >= st.count { // the last future has come before others
			idle = time.After(20 * time.Millisecond)
		}
		select {
		case <-idle:
			reading = false
		case f := <-futures:
			reading, err = st.readFuture(to, f)
		case <-ended:
			if reading, err = false, sendErr; err == nil { // it is abandoned
				st.done = st.count
			}
		case <-st.ctx.Done():
			reading = false
		}
	}
	close(stop)
	// Raft closes a pipeline only after its last send. The rule pipeline-deserted is about a send that
	// blocks because the futures are no longer read.
	for {
		select {
		case _, open := <-futures:
			if !open {
				futures = nil
			}
		case <-ended:
			_ = p.Close() // as in Raft
			return err
		}
	}
}

// fill sends requests from position i on. It then sends requests without entries, as an idle leader does.
func (st *stream) fill(p raft.AppendPipeline, from, to *member, i int, after uint64, stop <-chan struct{}) error {
	const commitTimeout = 50 * time.Millisecond
	var m *message
	for pause := time.Duration(0); ; i++ {
		if i%2 == 1 && i < st.count && st.late(i) {
			i = st.count
		}
		if i == st.count {
			pause = commitTimeout
		}
		if i >= st.count && st.step.fault == abandoned {
			return nil
		}
		select {
		case <-stop:
			return nil
		case <-time.After(pause):
		}
		if i <= st.count {
			m = st.message(from, to, i, after, stop)
			after += uint64(m.place.entries)
		}
		req, intact := st.lend(m)
		m.intact.Store(&intact)
		if _, err := p.AppendEntries(req.(*raft.AppendEntriesRequest), new(raft.AppendEntriesResponse)); err != nil {
			return err
		}
	}
}

// readFuture reports whether Raft would read another future. Raft does not call Error.
func (st *stream) readFuture(to *member, f raft.AppendFuture) (more bool, err error) {
	req, start := f.Request(), f.Start()
	if st.done < 3 {
		time.Sleep(st.slowSender)
	}
	resp := f.Response()
	m := st.find(to, req)
	if m == nil || m.stream != st || m.read.Swap(true) && m.i < st.count {
		st.fail(st.step, fmt.Errorf("the pipeline to %s returned a request of term %d twice, or one that it was not given", to.id, req.Term))
		return false, nil
	}
	defer m.cached.Store(nil)
	if intact := m.intact.Swap(nil); intact != nil {
		(*intact)()
	}
	if resp.Success || resp.Term > req.Term {
		st.checkResponse(m, req, resp)
	}
	if !resp.Success && m.fault == "" {
		return false, errors.Join(errors.New("a future reports no success"), f.Error())
	}
	if start.Before(m.created) || start.After(time.Now()) {
		st.doubt(st.step, fmt.Errorf("the future of request %d to %s has the wrong start time %v", m.i+1, to.id, start))
	}
	if m.i != st.done && m.i != st.count {
		st.doubt(st.step, fmt.Errorf("the future of request %d to %s came at position %d", m.i+1, to.id, st.done+1))
	}
	if st.done = max(st.done, m.i+1); resp.Success {
		st.after = max(st.after, m.after+uint64(m.place.entries))
	}
	return resp.Success, nil
}

// A source is the snapshot of a message. Like any io.Reader, it may return few bytes at a time, and
// the last ones together with io.EOF.
type source struct {
	data   []byte
	end    error
	eager  bool // returns end with the last bytes
	most   int  // bytes in a read
	pause  time.Duration
	reads  int
	closed atomic.Bool
}

func newSource(m *message) *source {
	r := rand.New(rand.NewPCG(m.seed, uint64(m.i)+1))
	data := m.want().data
	s := &source{data: data, end: io.EOF, eager: r.IntN(2) == 0, most: len(data)/64 + scaled(r, len(data)+1)}
	if m.i < 3 {
		s.pause = m.slowSender
	}
	if m.fault == abandoned && len(data) > 0 {
		s.data, s.end = data[:r.IntN(len(data))], errDiskGone
	} else if m.fault == shortened {
		s.data = data[:len(data)/2]
	}
	return s
}

func (s *source) Read(p []byte) (int, error) {
	if s.reads++; s.reads < 3 {
		time.Sleep(s.pause)
	}
	if s.closed.Load() {
		return 0, fs.ErrClosed
	}
	n := copy(p[:min(len(p), s.most)], s.data)
	if s.data = s.data[n:]; len(s.data) == 0 && (s.eager || n == 0) {
		return n, s.end
	}
	return n, nil
}
