package guard

import (
	"github.com/hashicorp/raft"
)

// pass delivers incoming requests to Raft in order until the transport is closed. It is
// the only goroutine that does so. What it learns about Raft's state therefore holds
// until Raft receives the request, unless the node starts an election itself.
func (g *Guard) pass(r replica) {
	requests := g.inner.Consumer()
	for {
		select {
		case rpc := <-g.queued:
			g.deliver(r, rpc)
		case rpc := <-requests:
			if g.accept(&rpc) && g.filter(r, &rpc) {
				g.deliver(r, rpc)
			}
		case <-g.closed:
			return
		}
	}
}

// filter adjusts a request so that it is safe for Raft, and reports whether to deliver it.
// If not, judge responds to it.
func (g *Guard) filter(r replica, rpc *raft.RPC) bool {
	switch request := rpc.Command.(type) {
	case *raft.AppendEntriesRequest:
		rpc.Command = withoutApplied(r, withinProof(request))
	case *raft.InstallSnapshotRequest:
		if g.isStale(r, request) {
			g.skipSnapshot(r, *rpc)
			return false
		}
	case *raft.TimeoutNowRequest:
		if !fromCurrentLeader(r, request) {
			refuse(*rpc, errNotItsLeader)
			return false
		}
	}
	return true
}

// deliver delivers a request to Raft.
func (g *Guard) deliver(r replica, rpc raft.RPC) {
	switch request := rpc.Command.(type) {
	case *raft.AppendEntriesRequest:
		g.advanceTerm(r, request.RPCHeader, request.Term)
		g.send(rpc)
	case *raft.RequestVoteRequest, *raft.TimeoutNowRequest:
		// A vote in the current term changes no term, so the winner's heartbeats need not wait until it is saved.
		if vote, ok := request.(*raft.RequestVoteRequest); ok && vote.Term <= r.term() {
			g.send(rpc)
			return
		}
		g.changeTerm(r, func() {
			g.send(rpc)
			settle(r)
		})
	case *raft.InstallSnapshotRequest:
		g.send(rpc)
		settle(r) // later requests are checked against the state after the snapshot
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

// refuse responds to a request that is not delivered to Raft. raft.InmemTransport panics
// if a pipelined AppendEntries gets an error without a response (decodeResponses in its
// inmem_transport.go).
func refuse(rpc raft.RPC, err error) {
	if _, ok := rpc.Command.(*raft.AppendEntriesRequest); ok {
		rpc.Respond(new(raft.AppendEntriesResponse), err)
		return
	}
	rpc.Respond(nil, err)
}

// replica is the guard's view of the Raft behind it.
type replica interface {
	term() uint64
	leadsIn(term uint64) bool
	followsIn(term uint64) bool
	follows(leader []byte) bool
	hasApplied(index uint64) bool
	lastIndex() uint64

	// ask sends Raft a synthetic request and waits for the response, by which time Raft
	// has processed all earlier requests. ok is false if the transport was closed.
	ask(command any) (answer any, ok bool)
}

// live implements replica with a real Raft.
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

// hasApplied counts entries handed to the state machine, as hashicorp/raft does. They are
// committed, and the state machine applies them before anything later.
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

// settle waits until r has processed every request delivered so far. It returns false if
// the transport was closed. Raft rejects a request without a command and changes nothing
// (checkRPCHeader in its raft.go).
func settle(r replica) bool {
	_, ok := r.ask(nil)
	return ok
}
