package transporttest

import (
	"errors"
	"fmt"
	"net"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/rafttransport"
)

func watchRules() []Rule {
	const watcher = "rafttransport/transport.go:PeerWatcher"
	return []Rule{
		{Name: "peer-lost", Description: "a peer is reported as lost when it closes, and not while it has a connection", Reason: "A missed report delays a failover, and a wrong one can cause an election.", Source: watcher, optional: true, check: watching(peerLost)},
		{Name: "probe", Description: "a probe succeeds without Raft's help, also right after the peer has restarted", Reason: "A failed probe can cause an election, and the peer's Raft may only be busy.", Source: watcher, optional: true, check: watching(probeSucceeds)},
		{Name: "probe-fails", Description: "a probe fails if the peer has closed, even if another node or a proxy accepts the connection", Reason: "A leader that has died would be replaced only after the heartbeat timeout.", Source: watcher, optional: true, check: watching(probeFails)},
	}
}

// watching runs check with two nodes, of which b answers, if the transport is a PeerWatcher.
func watching(check func(l *lab, a, b *node) error) func(*lab) error {
	return func(l *lab) error {
		a, b, err := l.pair(answer)
		if err != nil {
			return err
		}
		if _, ok := a.Transport.(rafttransport.PeerWatcher); !ok {
			l.lacks.Store(true)
			return nil
		}
		if err := a.ask(b, numbered(1), new(raft.AppendEntriesResponse), nil); err != nil {
			return err
		}
		return check(l, a, b)
	}
}

func (n *node) probe(id raft.ServerID, at raft.ServerAddress) error {
	return n.Transport.(rafttransport.PeerWatcher).Probe(id, at)
}

func peerLost(l *lab, a, b *node) error {
	var lost atomic.Pointer[raft.ServerID]
	b.Transport.(rafttransport.PeerWatcher).WatchPeers(func(id raft.ServerID) { lost.Store(&id) })
	for range 3 {
		_ = a.probe(b.id, b.LocalAddr()) // it opens and closes a second connection; other rules check the result
	}
	if id := lost.Load(); id != nil {
		return fmt.Errorf("node %s was reported while it had a connection", *id)
	}
	if err := a.stop(); err != nil {
		return err
	}
	l.poll(func() bool { return lost.Load() != nil })
	if id := lost.Load(); id == nil || *id != a.id {
		return fmt.Errorf("node %s has closed, and was not reported", a.id)
	}
	return nil
}

func probeSucceeds(l *lab, a, b *node) error {
	if err := a.probe(b.id, b.LocalAddr()); err != nil {
		return err
	}
	if err := b.stop(); err != nil {
		return err
	}
	b, err := l.start(b.config, nil)
	if err != nil {
		return err
	}
	if err := a.probe(b.id, b.LocalAddr()); err != nil {
		return fmt.Errorf("after a restart, with no reader of Consumer: %w", err)
	}
	return nil
}

func probeFails(_ *lab, a, b *node) error {
	at := b.LocalAddr()
	if a.probe("other", at) == nil {
		return errors.New("a probe was answered by the wrong node")
	}
	if err := b.stop(); err != nil {
		return err
	}
	if a.probe(b.id, at) == nil {
		return errors.New("a probe of a closed node succeeded")
	}
	if network(b.config.Bind) != "tcp" {
		return nil
	}
	proxy, err := net.Listen("tcp", "127.0.0.1:0") //nolint:noctx // it does not block
	if err != nil {
		return err
	}
	var accepting sync.WaitGroup
	defer accepting.Wait()
	defer proxy.Close()
	accepting.Go(func() {
		for c, err := proxy.Accept(); err == nil; c, err = proxy.Accept() {
			c.Close()
		}
	})
	if a.probe(b.id, raft.ServerAddress(proxy.Addr().String())) == nil {
		return errors.New("a probe succeeded although the connection was only accepted and closed")
	}
	return nil
}
