package transporttest

import (
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/rafttransport/slowlink"
)

// linkRules apply to transports that can be reached through a TCP proxy.
func linkRules() []Rule {
	return []Rule{
		{Name: "thin-link", Description: "a request does not time out while it arrives at 1 Mbit/s, and heartbeats pass it", Reason: "Raft would repeat the same request forever.", Source: promised, waits: true, optional: true, check: thinLink},
		{Name: "snapshot-deadline", Description: "a large snapshot that the peer stops reading fails within a minute", Reason: "Raft sends that follower nothing else in the meantime.", Source: promised, waits: true, optional: true, check: snapshotDeadline},
		{Name: "pipeline-far", Description: "a pipeline to a distant peer allows 8 requests in flight", Reason: "With fewer, writes wait for round trips.", Source: promised, waits: true, optional: true, check: pipelineFar},
		{Name: "damaged-in-transit", Description: "a request, response or snapshot with a flipped bit is not delivered, and can be sent again", Reason: "TCP's checksum misses some faults of network hardware. Raft has none, and would store the damaged entry. transport/checksum adds one to a connection.", Source: promised, optional: true, check: damagedInTransit},
	}
}

// A route leads from one node to another through a slow link.
type route struct {
	*slowlink.Link
	from, to *node
}

// behindLink calls check with a route to a node that passes requests to handle. Heartbeats have
// crossed it, as they do before Raft sends much else.
func (l *lab) behindLink(c slowlink.Config, handle func(raft.RPC), check func(route) error) error {
	a, b, err := l.pair(handle)
	if err != nil {
		return err
	}
	if network(b.config.Bind) != "tcp" {
		l.cannotReach(b.config.Bind)
		return nil
	}
	b.SetHeartbeatHandler(answerBeat)
	link, err := slowlink.Listen(b.config.Bind, c)
	if err != nil {
		return err
	}
	defer link.Close() //nolint:errcheck // the check is over
	r := route{link, a, b}
	if r.beat() != nil || link.Stats().Bytes == 0 {
		l.skip(errNoRelay)
		return nil
	}
	if err := r.beat(); err != nil {
		return err
	}
	return check(r)
}

func (r route) address() raft.ServerAddress { return raft.ServerAddress(r.Addr()) }

func (r route) beat() error {
	return r.from.AppendEntries(r.to.id, r.address(), beat(), new(raft.AppendEntriesResponse))
}

// thinLink sends a request that takes longer than the usual timeout of ten seconds.
func thinLink(l *lab) error {
	const rate, seconds = 125_000, 12
	return l.behindLink(slowlink.Config{BytesPerSecond: rate}, answer, func(r route) error {
		req := numbered(1)
		req.Entries[0].Data = make([]byte, rate*seconds)
		if _, err := io.ReadFull(&tape{end: rate * seconds}, req.Entries[0].Data); err != nil {
			return err
		}
		sent := make(chan error, 1)
		go func() { sent <- r.from.AppendEntries(r.to.id, r.address(), req, new(raft.AppendEntriesResponse)) }()
		for beats := 0; ; beats++ {
			select {
			case err := <-sent:
				if err == nil && beats < 2 {
					err = errors.New("heartbeats waited for the request")
				}
				return err
			case <-time.After(time.Second / 4):
			}
			if err := r.beat(); err != nil {
				return fmt.Errorf("a heartbeat beside the request: %w", err)
			}
		}
	})
}

func snapshotDeadline(l *lab) error {
	const size = 1 << 30
	stall := func(rpc raft.RPC) {
		if rpc.Reader != nil {
			l.await(l.over)
		}
		rpc.Respond(new(raft.AppendEntriesResponse), nil)
	}
	return l.behindLink(slowlink.Config{BytesPerSecond: 1 << 20}, stall, func(r route) error {
		failed := make(chan error, 1)
		go func() {
			failed <- r.from.InstallSnapshot(r.to.id, r.address(), &raft.InstallSnapshotRequest{Size: size}, new(raft.InstallSnapshotResponse), &tape{end: size})
		}()
		select {
		case err := <-failed:
			if err == nil {
				return errors.New("got no error")
			}
			return nil
		case <-time.After(l.patience * 9 / 10):
			return errors.New("the sender still waits")
		}
	})
}

func pipelineFar(l *lab) error {
	const want = 8
	release := make(chan struct{})
	hold := func(rpc raft.RPC) {
		if len(rpc.Command.(*raft.AppendEntriesRequest).Entries) > 0 {
			l.await(release)
		}
		answer(rpc)
	}
	return l.behindLink(slowlink.Config{Delay: 50 * time.Millisecond}, hold, func(r route) error {
		defer close(release)
		p, err := r.from.AppendEntriesPipeline(r.to.id, r.address())
		if err != nil {
			l.lacks.Store(true) // the rule pipeline is about that
			return nil
		}
		defer p.Close() //nolint:errcheck // the rule pipeline-close is about that
		sent := make(chan error, want)
		go func() {
			for i := range uint64(want) {
				_, err := p.AppendEntries(numbered(i+1), new(raft.AppendEntriesResponse))
				if sent <- err; err != nil {
					return
				}
			}
		}()
		limit := time.After(l.patience / 4)
		for i := range want {
			select {
			case err = <-sent:
			case <-limit:
				err = errors.New("it still waits")
			}
			if err != nil {
				return fmt.Errorf("the sender was blocked after %d requests: %w", i, err)
			}
		}
		return nil
	})
}
