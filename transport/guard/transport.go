package guard

import "github.com/hashicorp/raft"

// guarded is the transport that Raft uses.
type guarded struct {
	raft.Transport
	guard *Guard
}

var _ raft.WithClose = guarded{}

// transport returns a transport with the same optional interfaces as the wrapped one,
// because hashicorp/raft detects them by type assertion.
func (g *Guard) transport() raft.Transport {
	base := guarded{g.inner, g}
	voter, votes := g.inner.(raft.WithPreVote)
	network, connects := g.inner.(raft.WithPeers)
	switch {
	case votes && connects:
		return struct {
			guarded
			preVoter
			peers
		}{base, preVoter{voter, g}, peers{network}}
	case votes:
		return struct {
			guarded
			preVoter
		}{base, preVoter{voter, g}}
	case connects:
		return struct {
			guarded
			peers
		}{base, peers{network}}
	}
	return base
}

// Consumer returns the channel from which Raft receives requests.
func (t guarded) Consumer() <-chan raft.RPC { return t.guard.requests }

// Close implements raft.WithClose, which Raft's shutdown looks for.
func (t guarded) Close() error { return t.guard.close() }

// AppendEntries implements raft.Transport.
func (t guarded) AppendEntries(id raft.ServerID, target raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	if err := t.guard.beforeSending(args); err != nil {
		return err
	}
	return t.Transport.AppendEntries(id, target, args, resp)
}

// AppendEntriesPipeline implements raft.Transport.
func (t guarded) AppendEntriesPipeline(id raft.ServerID, target raft.ServerAddress) (raft.AppendPipeline, error) {
	p, err := t.Transport.AppendEntriesPipeline(id, target)
	if err != nil {
		return nil, err
	}
	return pipeline{p, t.guard}, nil
}

type pipeline struct {
	raft.AppendPipeline
	guard *Guard
}

func (p pipeline) AppendEntries(args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) (raft.AppendFuture, error) {
	if err := p.guard.beforeSending(args); err != nil {
		return nil, err
	}
	return p.AppendPipeline.AppendEntries(args, resp)
}

// beforeSending adjusts an outgoing request so that its receiver can trust it, or returns
// an error if it must not be sent.
func (g *Guard) beforeSending(request *raft.AppendEntriesRequest) error {
	r, err := g.attached()
	if err != nil {
		return err
	}
	if err := checkLeader(r, request.Term); err != nil {
		return err
	}
	if g.hooks.Sending != nil {
		g.hooks.Sending(request)
	}
	boundCommit(request)
	return nil
}

// peers connects in-process transports, which expect the unwrapped type.
type peers struct{ raft.WithPeers }

// Connect implements raft.WithPeers.
func (p peers) Connect(peer raft.ServerAddress, t raft.Transport) {
	if other, ok := t.(interface{ unwrap() raft.Transport }); ok {
		t = other.unwrap()
	}
	p.WithPeers.Connect(peer, t)
}

func (t guarded) unwrap() raft.Transport { return t.Transport }
