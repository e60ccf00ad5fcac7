package guard

import (
	"github.com/hashicorp/raft"
)

// pass hands to Raft what other nodes ask of it, in order, until the transport is closed.
// Nothing else does, so what it finds out about Raft holds until Raft has the request, but
// for an election of this node's own.
func (g *Guard) pass(r replica) {
	requests := g.inner.Consumer()
	for {
		select {
		case rpc := <-g.queued:
			g.hand(r, rpc)
		case rpc := <-requests:
			if g.pick(&rpc) && g.judge(r, &rpc) {
				g.hand(r, rpc)
			}
		case <-g.closed:
			return
		}
	}
}

// judge makes a request such that Raft can take it, and says whether it may. One that it
// may not is answered.
func (g *Guard) judge(r replica, rpc *raft.RPC) bool {
	switch request := rpc.Command.(type) {
	case *raft.AppendEntriesRequest:
		rpc.Command = withoutApplied(r, withinProof(request))
	case *raft.InstallSnapshotRequest:
		if g.isLate(r, request) {
			g.skipSnapshot(r, *rpc)
			return false
		}
	case *raft.TimeoutNowRequest:
		if !mayTakeOver(r, request) {
			refuse(*rpc, errNotItsLeader)
			return false
		}
	}
	return true
}

// hand has Raft take a request.
func (g *Guard) hand(r replica, rpc raft.RPC) {
	switch request := rpc.Command.(type) {
	case *raft.AppendEntriesRequest:
		g.toTerm(r, request.RPCHeader, request.Term)
		g.send(rpc)
	case *raft.RequestVoteRequest, *raft.TimeoutNowRequest:
		g.changeTerm(r, func() {
			g.send(rpc)
			settle(r)
		})
	case *raft.InstallSnapshotRequest:
		g.send(rpc)
		settle(r) // what comes next is judged by what is applied then
	default:
		g.send(rpc)
	}
}

func (g *Guard) send(rpc raft.RPC) {
	select {
	case g.requests <- rpc:
	case <-g.closed:
		refuse(rpc, raft.ErrRaftShutdown)
	}
}

// refuse answers a request that Raft does not get. raft.InmemTransport panics over an error
// without a response to entries that came by a pipeline (decodeResponses in its
// inmem_transport.go).
func refuse(rpc raft.RPC, err error) {
	if _, ok := rpc.Command.(*raft.AppendEntriesRequest); ok {
		rpc.Respond(new(raft.AppendEntriesResponse), err)
		return
	}
	rpc.Respond(nil, err)
}

// replica is what the guards ask of the Raft behind them.
type replica interface {
	term() uint64
	leadsIn(term uint64) bool
	followsIn(term uint64) bool
	follows(leader []byte) bool
	hasApplied(index uint64) bool
	lastIndex() uint64

	// ask has Raft answer a request that comes from nobody, in its turn: all that it was
	// handed before is dealt with then. It is false when the transport was closed.
	ask(command any) (answer any, ok bool)
}

// live is the replica that a program has.
type live struct {
	*raft.Raft
	requests chan<- raft.RPC
	closed   <-chan struct{}
}

func (l live) term() uint64 { return l.CurrentTerm() }

func (l live) leadsIn(term uint64) bool {
	return l.State() == raft.Leader && l.CurrentTerm() == term
}

func (l live) followsIn(term uint64) bool {
	return l.State() == raft.Follower && l.CurrentTerm() == term
}

func (l live) follows(leader []byte) bool {
	address, id := l.LeaderWithID()
	return address != "" && string(id) == string(leader)
}

// hasApplied counts what was handed to the state machine, as hashicorp/raft does. That is
// committed, and the state machine takes it before anything that comes later.
func (l live) hasApplied(index uint64) bool { return index <= l.AppliedIndex() }

func (l live) lastIndex() uint64 { return l.LastIndex() }

func (l live) ask(command any) (any, bool) {
	answered := make(chan raft.RPCResponse, 1)
	select {
	case l.requests <- raft.RPC{Command: command, RespChan: answered}:
	case <-l.closed:
		return nil, false
	}
	select {
	case answer := <-answered:
		return answer.Response, true
	case <-l.closed:
		return nil, false
	}
}

// settle returns once r has dealt with all that it was handed, and false when the
// transport was closed. Raft refuses a request without a command, and changes nothing
// (checkRPCHeader in its raft.go).
func settle(r replica) bool {
	_, ok := r.ask(nil)
	return ok
}
