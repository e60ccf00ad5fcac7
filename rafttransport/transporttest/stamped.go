package transporttest

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"reflect"
	"slices"
	"time"

	"github.com/hashicorp/raft"
)

// A kind makes stamped requests. All bytes of such a request and its response follow from its
// term, so data from another exchange is recognized.
type kind struct {
	name    string
	request func(term uint64) any
}

// stampedKinds returns the kinds that t supports. TimeoutNow has no term, and Raft does not
// read its response.
func stampedKinds(t raft.Transport) []kind {
	kinds := []kind{
		{"append-entries", func(term uint64) any { return stampedEntries(term, 100) }},
		{"heartbeat", func(term uint64) any { return &raft.AppendEntriesRequest{RPCHeader: stampedHeader(term), Term: term} }},
		{"request-vote", func(term uint64) any { return &raft.RequestVoteRequest{RPCHeader: stampedHeader(term), Term: term} }},
		{snapshotKind, func(term uint64) any { return stampedSnapshot(term, stampedSnapshotSize) }},
	}
	if _, ok := t.(raft.WithPreVote); ok {
		kinds = append(kinds, kind{"request-pre-vote", func(term uint64) any {
			return &raft.RequestPreVoteRequest{RPCHeader: stampedHeader(term), Term: term}
		}})
	}
	return kinds
}

const (
	snapshotKind        = "install-snapshot"
	stampedSnapshotSize = 1000
)

// stamp returns size bytes that differ for each term, and for each field below 10.
func stamp(term, field uint64, size int) []byte {
	b, at := make([]byte, size), int64(10*term+field)
	_, _ = io.ReadFull(&tape{at: at, end: at + int64(size)}, b) // never fails
	return b
}

func stampedHeader(term uint64) raft.RPCHeader {
	return raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: fmt.Appendf(nil, "id-%05d", term), Addr: fmt.Appendf(nil, "at-%05d", term)}
}

func stampedEntries(term uint64, size int) *raft.AppendEntriesRequest {
	return &raft.AppendEntriesRequest{
		RPCHeader: stampedHeader(term), Term: term, PrevLogEntry: term, PrevLogTerm: 1,
		Entries: []*raft.Log{{Index: term + 1, Term: term, Data: stamp(term, 0, size), Extensions: stamp(term, 1, 8)}},
	}
}

func stampedSnapshot(term uint64, size int64) *raft.InstallSnapshotRequest {
	return &raft.InstallSnapshotRequest{RPCHeader: stampedHeader(term), Term: term, Configuration: stamp(term, 2, 40), Size: size}
}

func snapshotData(req *raft.InstallSnapshotRequest) []byte { return stamp(req.Term, 3, int(req.Size)) }

// termOf returns the term of a stamped request or response.
func termOf(message any) uint64 { return reflect.ValueOf(message).Elem().FieldByName("Term").Uint() }

// errMixedUp indicates data of one exchange in another. Unlike a failed call, a retry does not
// make up for it.
var errMixedUp = errors.New("exchanges are mixed up")

func mixedUp(format string, args ...any) error {
	return fmt.Errorf("%w: %s", errMixedUp, fmt.Sprintf(format, args...))
}

// readStamped reads the snapshot of req. It calls between, if not nil, after each part.
func readStamped(req *raft.InstallSnapshotRequest, r io.Reader, between func()) error {
	const parts = 4
	want := snapshotData(req)
	for part := range slices.Chunk(want, len(want)/parts+1) {
		got := make([]byte, len(part))
		n, err := io.ReadFull(r, got[:1]) // leaves the transport in the middle of a buffer
		if err == nil {
			if between != nil {
				between()
			}
			n, err = io.ReadFull(r, got[1:])
			n++
		}
		if !bytes.HasPrefix(part, got[:n]) {
			return mixedUp("snapshot %d has bytes that were not sent at that offset", req.Term)
		}
		if err != nil {
			return err
		}
	}
	_, err := io.Copy(io.Discard, r)
	return err
}

// answerStamped reads any snapshot, and responds with the request's term.
func (l *lab) answerStamped(rpc raft.RPC) {
	var err error
	if req, ok := rpc.Command.(*raft.InstallSnapshotRequest); ok {
		err = l.note(readStamped(req, rpc.Reader, nil))
	}
	respondStamped(rpc, termOf(rpc.Command), err)
}

func respondStamped(rpc raft.RPC, term uint64, err error) {
	resp := bareAnswer(rpc.Command)
	fields := reflect.ValueOf(resp).Elem()
	fields.FieldByName("RPCHeader").Set(reflect.ValueOf(stampedHeader(term)))
	fields.FieldByName("Term").SetUint(term)
	if appended, ok := resp.(*raft.AppendEntriesResponse); ok {
		appended.Success = true
	}
	rpc.Respond(resp, err)
}

// note fails the check if err is errMixedUp, and returns err.
func (l *lab) note(err error) error {
	if errors.Is(err, errMixedUp) {
		l.mixedUp.CompareAndSwap(nil, &err)
	}
	return err
}

// ownResponse checks that resp answers the stamped request req.
func (l *lab) ownResponse(req, resp any) error {
	if got, want := termOf(resp), termOf(req); got != want {
		return l.note(mixedUp("%s %d got the response to request %d", reflect.TypeOf(req).Elem().Name(), want, got))
	}
	return nil
}

// askStamped sends a stamped request, and checks the response. It returns the response's struct
// even if the call fails.
func (n *node) askStamped(to *node, req any) (resp any, err error) {
	var data io.Reader
	if snapshot, ok := req.(*raft.InstallSnapshotRequest); ok {
		data = bytes.NewReader(snapshotData(snapshot))
	}
	resp = bareAnswer(req)
	if err := n.ask(to, req, resp, data); err != nil {
		return resp, err
	}
	return resp, n.lab.ownResponse(req, resp)
}

// pipeStamped sends stamped requests through one pipeline, and checks each response. It then
// passes the future to each, if that is not nil.
func (n *node) pipeStamped(to *node, reqs []*raft.AppendEntriesRequest, each func(raft.AppendFuture)) error {
	return n.pipe(to, func(p raft.AppendPipeline) error {
		responses, sent := p.Consumer(), make(chan error, 1)
		go func() {
			var err error
			for i := 0; i < len(reqs) && err == nil; i++ {
				_, err = p.AppendEntries(reqs[i], new(raft.AppendEntriesResponse))
			}
			sent <- err
		}()
		for left, sending := len(reqs), true; left > 0 || sending; {
			select {
			case f := <-responses:
				if err := f.Error(); err != nil {
					return err
				}
				if err := n.lab.ownResponse(f.Request(), f.Response()); err != nil {
					return err
				}
				if each != nil {
					each(f)
				}
				left--
			case err := <-sent:
				if err != nil {
					return err
				}
				sending = false
			case <-n.lab.over:
				return errHangs
			}
		}
		return nil
	})
}

// unchanged returns a function that checks that message still has its present contents.
func unchanged(what string, message any) func() error {
	before, _ := json.Marshal(message) // if that fails, it fails again below
	return func() error {
		if now, _ := json.Marshal(message); !bytes.Equal(now, before) {
			return mixedUp("%s has changed: it was %.300s, and is %.300s", what, before, now)
		}
		return nil
	}
}

// overlap is how long the kit waits for one exchange to overtake another. A transport need not
// let it, so the check goes on either way.
const overlap = 200 * time.Millisecond

// meanwhile starts do, and waits until it returns, or for the time overlap. The channel is closed
// when do has returned.
func meanwhile(do func()) <-chan struct{} {
	done := make(chan struct{})
	go func() {
		defer close(done)
		do()
	}()
	select {
	case <-done:
	case <-time.After(overlap):
	}
	return done
}

// retry calls try until it succeeds or exchanges were mixed up, and returns its last error.
func (l *lab) retry(try func() error) (err error) {
	l.poll(func() bool {
		err = l.note(try())
		return err == nil || l.mixedUp.Load() != nil
	})
	return err
}
