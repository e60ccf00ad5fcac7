package transporttest

import (
	"errors"
	"fmt"
	"io"
	"reflect"
	"slices"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"
	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/rafttransport"
)

// An exchange is a kind of request and its answer.
type exchange struct {
	name      string
	req, resp any // pointers to structs of raft's, all zero
}

// exchangesOf returns the exchanges that t supports, so that a transport without pre-vote
// fails only that rule.
func exchangesOf(t rafttransport.Transport) []exchange {
	return slices.DeleteFunc(exchanges(), func(e exchange) bool {
		_, votes := e.req.(*raft.RequestPreVoteRequest)
		return votes && !hasPreVote(t)
	})
}

func hasPreVote(t rafttransport.Transport) bool {
	_, ok := t.(raft.WithPreVote)
	return ok
}

// exchanges returns fresh values for every kind of exchange.
func exchanges() []exchange {
	return []exchange{
		{"append-entries", new(raft.AppendEntriesRequest), new(raft.AppendEntriesResponse)},
		{"request-vote", new(raft.RequestVoteRequest), new(raft.RequestVoteResponse)},
		{"request-pre-vote", new(raft.RequestPreVoteRequest), new(raft.RequestPreVoteResponse)},
		{"timeout-now", new(raft.TimeoutNowRequest), new(raft.TimeoutNowResponse)},
		{"install-snapshot", new(raft.InstallSnapshotRequest), new(raft.InstallSnapshotResponse)},
	}
}

var errNoPreVote = errors.New("RequestPreVote is not implemented")

// ask sends req from t to the node id at addr, by the method that is for it.
func ask(t rafttransport.Transport, id raft.ServerID, addr raft.ServerAddress, req, resp any, data io.Reader) error {
	switch req := req.(type) {
	case *raft.AppendEntriesRequest:
		return t.AppendEntries(id, addr, req, resp.(*raft.AppendEntriesResponse))
	case *raft.RequestVoteRequest:
		return t.RequestVote(id, addr, req, resp.(*raft.RequestVoteResponse))
	case *raft.RequestPreVoteRequest:
		voter, ok := t.(raft.WithPreVote)
		if !ok {
			return errNoPreVote
		}
		return voter.RequestPreVote(id, addr, req, resp.(*raft.RequestPreVoteResponse))
	case *raft.TimeoutNowRequest:
		return t.TimeoutNow(id, addr, req, resp.(*raft.TimeoutNowResponse))
	case *raft.InstallSnapshotRequest:
		if data == nil {
			data = &tape{end: req.Size}
		}
		return t.InstallSnapshot(id, addr, req, resp.(*raft.InstallSnapshotResponse), data)
	}
	return fmt.Errorf("the kit cannot send %T", req)
}

// bareAnswer returns the zero response for req.
func bareAnswer(req any) any {
	for _, e := range exchanges() {
		if reflect.TypeOf(e.req) == reflect.TypeOf(req) {
			return e.resp
		}
	}
	return nil
}

func fullAnswer(req any) any { return filled(bareAnswer(req)) }

// answer reads any snapshot to its end, as Raft always does, and responds.
func answer(rpc raft.RPC) { respond(rpc, fullAnswer(rpc.Command), nil) }

// refuse is answer with an error.
func refuse(says string) func(raft.RPC) {
	return func(rpc raft.RPC) { respond(rpc, fullAnswer(rpc.Command), errors.New(says)) }
}

func respond(rpc raft.RPC, resp any, err error) {
	if rpc.Reader != nil {
		if _, failed := io.Copy(io.Discard, rpc.Reader); failed != nil {
			err = failed
		}
	}
	rpc.Respond(resp, err)
}

// filled puts data into the struct that v points to, where rules need some, and returns v.
func filled[T any](v T) T {
	switch v := any(v).(type) {
	case *raft.InstallSnapshotRequest:
		v.Size = 11 // bytes, which follow
	case *raft.InstallSnapshotResponse:
		v.Success = true
	case *raft.AppendEntriesRequest:
		*v = *numbered(1)
		v.RPCHeader, v.Entries[0].Extensions = beat().RPCHeader, []byte("extensions")
	case *raft.AppendEntriesResponse:
		*v = raft.AppendEntriesResponse{RPCHeader: beat().RPCHeader, Term: 1, Success: true}
	}
	return v
}

// same returns an error that describes how two structs differ. It treats empty as equal
// to nil, and ignores time zones.
func same(what string, got, want any) error { return sameExcept(what, got, want) }

func sameExcept(what string, got, want any, ignored ...cmp.Option) error {
	var first firstDifference
	options := append(cmp.Options{cmpopts.EquateEmpty()}, ignored...)
	if !cmp.Equal(want, got, options, cmp.Reporter(&first)) {
		diff := cmp.Diff(want, got, options)
		return fmt.Errorf("the %s differs from what was sent%s (-want +got):\n%s", what, first.where, diff)
	}
	return nil
}

// sameForRaft is same without the fields that Raft never reads from a message, or only for a
// metric.
func sameForRaft(what string, got, want any) error {
	return sameExcept(what, got, want,
		cmpopts.IgnoreFields(raft.Log{}, "AppendedAt"),
		cmpopts.IgnoreFields(raft.TimeoutNowRequest{}, "ID", "Addr"),
		cmpopts.IgnoreFields(raft.AppendEntriesResponse{}, "RPCHeader"),
		cmpopts.IgnoreFields(raft.RequestVoteResponse{}, "RPCHeader", "Peers"),
		cmpopts.IgnoreFields(raft.RequestPreVoteResponse{}, "RPCHeader"),
		cmpopts.IgnoreFields(raft.InstallSnapshotResponse{}, "RPCHeader"),
		cmpopts.IgnoreFields(raft.TimeoutNowResponse{}, "RPCHeader"))
}

// firstDifference is a reporter for cmp that names the first field which differs.
type firstDifference struct {
	path  cmp.Path
	where string
}

func (d *firstDifference) PushStep(s cmp.PathStep) { d.path = append(d.path, s) }
func (d *firstDifference) PopStep()                { d.path = d.path[:len(d.path)-1] }

func (d *firstDifference) Report(r cmp.Result) {
	if path := d.path.String(); !r.Equal() && d.where == "" && path != "" {
		d.where = ", first in " + path
	}
}
