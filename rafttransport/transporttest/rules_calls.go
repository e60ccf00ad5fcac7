package transporttest

import (
	"errors"
	"fmt"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/rafttransport"
)

const promised = "rafttransport/transport.go:Transport"

func preVote(l *lab) error {
	a, err := l.node("a", nil)
	if err != nil {
		return err
	}
	if !hasPreVote(a.Transport) {
		return errNoPreVote
	}
	return nil
}

func last(requests []any) any {
	if len(requests) == 0 {
		return nil
	}
	return requests[len(requests)-1]
}

func callRules() []Rule {
	return []Rule{
		{Name: "pre-vote", Description: "the transport implements RequestPreVote; otherwise Raft silently holds elections without pre-vote", Reason: "Without pre-vote, a node that was cut off can depose a healthy leader.", Source: promised, check: preVote},
		{Name: "error", Description: "a remote error arrives as an error; for a pre-vote, with the same text", Reason: "Raft recognizes a peer without pre-vote by the text of its error.", Source: "raft.go:preElectSelf", check: errorArrives},
		{Name: "error-text", Description: "every remote error arrives with the same text", Reason: "The text tells the operator why a peer refuses.", Source: promised, check: errorArrives},
		{Name: "together", Description: "concurrent requests in both directions each get their own response", Reason: "Raft sends entries, heartbeats and votes from different goroutines.", Source: "raft.go:startStopReplication", check: together},
		{Name: "beside-slow", Description: "a slow request does not block other requests to the same node", Reason: "A vote that waits behind a slow request delays an election.", Source: promised, check: besideSlow},
		{Name: "respond", Description: "Respond does not block when the caller is gone, because Raft's main loop calls it", Reason: "A blocked main loop stops the node. Give RespChan room for one response.", Source: "raft.go:processRPC", check: respondLate(false)},
		{Name: "respond-closed", Description: "Respond does not block after Close", Reason: "Raft may still be handling a request when the program closes the transport.", Source: promised, check: respondLate(true)},
		{Name: "local-address", Description: "LocalAddr returns the advertised address unchanged, if one is set", Reason: "Peers dial that address.", Source: promised, check: localAddress},
		{Name: "encode-peer", Description: "DecodePeer returns the address that another node passed to EncodePeer", Reason: "Followers learn the leader's address in this way.", Source: "raft.go:appendEntries", check: encodePeer},
	}
}

// errorArrives checks the text where Raft reads it, or everywhere for advice.
func errorArrives(l *lab) error {
	const says = "not today"
	a, b, err := l.pair(refuse(says))
	if err != nil {
		return err
	}
	for _, e := range exchangesOf(a.Transport) {
		_, preVote := e.req.(*raft.RequestPreVoteRequest)
		if err := a.ask(b, filled(e.req), e.resp, nil); err == nil || !contains(err, says) && (preVote || !l.ofRaft) {
			return fmt.Errorf("%s: got %v, want an error with %q", e.name, err, says)
		}
	}
	return nil
}

func echoTerm(rpc raft.RPC) {
	term, _ := identify(rpc.Command)
	rpc.Respond(&raft.RequestVoteResponse{Term: term}, nil)
}

// wantEcho asks for a vote in term and wants that term back.
func wantEcho(from, to *node, term uint64) error {
	var resp raft.RequestVoteResponse
	if err := from.ask(to, &raft.RequestVoteRequest{Term: term}, &resp, nil); err != nil {
		return err
	}
	if resp.Term != term {
		return fmt.Errorf("request %d got the response to request %d", term, resp.Term)
	}
	return nil
}

func together(l *lab) error {
	const callers, requests = 16, 20
	a, err := l.node("a", echoTerm)
	if err != nil {
		return err
	}
	b, err := l.node("b", echoTerm)
	if err != nil {
		return err
	}
	results := make(chan error)
	for caller := range callers {
		from, to := a, b
		if caller%2 == 1 {
			from, to = b, a
		}
		go func() {
			var err error
			for i := range requests {
				err = errors.Join(err, wantEcho(from, to, uint64(1000*caller+i)))
			}
			results <- err
		}()
	}
	for range callers {
		err = errors.Join(err, <-results)
	}
	return err
}

// besideSlow answers the first request only after the second was answered.
func besideSlow(l *lab) error {
	held := make(chan raft.RPC, 1)
	a, b, err := l.pair(func(rpc raft.RPC) {
		if rpc.Command.(*raft.RequestVoteRequest).Term == 1 {
			held <- rpc
			return
		}
		echoTerm(rpc)
	})
	if err != nil {
		return err
	}
	slow := make(chan error, 1)
	go func() { slow <- wantEcho(a, b, 1) }()
	var first raft.RPC
	select {
	case first = <-held:
	case err := <-slow:
		return fmt.Errorf("the first request: %w", errors.Join(err, errors.New("not delivered")))
	}
	if err := wantEcho(a, b, 2); err != nil {
		return err
	}
	echoTerm(first)
	return <-slow
}

// respondLate responds after the caller has stopped, and after the receiver too if closed is set.
func respondLate(closed bool) func(*lab) error {
	return func(l *lab) error {
		held := make(chan raft.RPC, 10)
		hold := func(rpc raft.RPC) { held <- rpc }
		a, b, err := l.pair(hold)
		if err != nil {
			return err
		}
		b.SetHeartbeatHandler(hold)
		reqs := exchangesOf(a.Transport)
		for _, e := range reqs {
			go func() { _ = a.ask(b, filled(e.req), e.resp, nil) }() // it fails
		}
		go func() { _ = a.ask(b, beat(), new(raft.AppendEntriesResponse), nil) }()
		l.poll(func() bool { return len(held) > len(reqs) })
		if len(held) == 0 {
			l.skip(errNotDelivered)
		}
		if err = a.stop(); closed {
			err = errors.Join(err, b.stop())
		}
		for err == nil && len(held) > 0 {
			rpc := <-held
			rpc.Respond(fullAnswer(rpc.Command), nil)
		}
		return err
	}
}

func localAddress(l *lab) error {
	advertised, err := l.address()
	if err != nil {
		return err
	}
	n, err := l.start(rafttransport.Config{ID: "a", ClusterID: homeCluster, Advertise: advertised}, nil)
	if err != nil {
		return err
	}
	if got := string(n.LocalAddr()); got != advertised {
		return fmt.Errorf("got %q, want %q", got, advertised)
	}
	return nil
}

func encodePeer(l *lab) error {
	a, b, err := l.pair(nil)
	if err != nil {
		return err
	}
	if got := b.DecodePeer(a.EncodePeer(a.id, a.LocalAddr())); got != a.LocalAddr() {
		return fmt.Errorf("got %q, want %q", got, a.LocalAddr())
	}
	return nil
}
