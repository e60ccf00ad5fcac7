package transporttest

import (
	"errors"
	"fmt"
	"sync"

	"github.com/hashicorp/raft"
)

func heartbeatRules() []Rule {
	// Raft allows a transport to give heartbeats to Consumer, and has more elections then.
	return []Rule{
		{Name: "heartbeat", Description: "heartbeats go to the SetHeartbeatHandler handler, whether they name the leader in the header or in the legacy field", Reason: "Otherwise a slow disk causes elections. A heartbeat is an AppendEntries with a term and a leader, but no entries, previous entry or commit index.", Source: promised, check: heartbeat},
		{Name: "heartbeat-passes-append", Description: "heartbeats get through while the node is busy with a request and others are queued", Reason: "Otherwise a slow disk causes elections.", Source: promised, check: heartbeatPassesAppend},
		{Name: "heartbeat-passes-snapshot", Description: "heartbeats get through while a snapshot transfer is stalled", Reason: "Otherwise a large snapshot causes elections.", Source: promised, check: heartbeatPassesSnapshot},
	}
}

// beat is what Raft sends as a heartbeat, and what makes it one.
func beat() *raft.AppendEntriesRequest {
	return &raft.AppendEntriesRequest{
		ProtocolVersion: raft.ProtocolVersionMax, ID: []byte("a"), Addr: []byte("a's address"),
		Term: 7,
	}
}

// beatTerm is in the answers of heartbeat handlers alone.
const beatTerm = 77

func answerBeat(rpc raft.RPC) {
	rpc.Respond(&raft.AppendEntriesResponse{Term: beatTerm, Success: true}, nil)
}

// wantBeat sends req, described by what, and checks that the heartbeat handler answers it.
func wantBeat(from, to *node, what string, req *raft.AppendEntriesRequest) error {
	var resp raft.AppendEntriesResponse
	err := from.ask(to, req, &resp, nil)
	if err == nil && resp.Term != beatTerm {
		err = fmt.Errorf("%s did not go to the heartbeat handler", what)
	}
	return err
}

func heartbeat(l *lab) error {
	a, b, err := l.pair(answer)
	if err != nil {
		return err
	}
	b.SetHeartbeatHandler(answerBeat)
	older := beat()
	older.Leader, older.Addr = older.Addr, nil //nolint:staticcheck // deprecated, and still sent
	return errors.Join(wantBeat(a, b, "a heartbeat", beat()), wantBeat(a, b, "a heartbeat in the legacy format", older))
}

// heartbeatPassesAppend blocks the node on one request while others, one of them
// pipelined, queue behind it.
func heartbeatPassesAppend(l *lab) error {
	busy, release := make(chan struct{}), make(chan struct{})
	var first sync.Once
	a, b, err := l.pair(func(rpc raft.RPC) {
		first.Do(func() {
			close(busy)
			l.await(release)
		})
		answer(rpc)
	})
	if err != nil {
		return err
	}
	slow := make(chan error, 4)
	for range cap(slow) - 1 {
		go func() {
			slow <- a.ask(b, filled(new(raft.AppendEntriesRequest)), new(raft.AppendEntriesResponse), nil)
		}()
	}
	go func() { slow <- a.pipe(b, pipelineOne) }()
	return beatBeside(a, b, busy, release, slow)
}

// beatBeside wants heartbeats to pass from busy to release, and every request of
// slow to end well afterwards.
func beatBeside(a, b *node, busy <-chan struct{}, release chan<- struct{}, slow chan error) error {
	b.SetHeartbeatHandler(answerBeat)
	a.lab.await(busy)
	var err error
	for range 3 {
		err = errors.Join(err, wantBeat(a, b, "a heartbeat", beat()))
	}
	close(release)
	for range cap(slow) {
		err = errors.Join(err, <-slow)
	}
	return err
}

func heartbeatPassesSnapshot(l *lab) error {
	busy, release := newSignal(), make(chan struct{})
	a, b, err := l.pair(func(rpc raft.RPC) {
		busy.give()
		l.await(release)
		answer(rpc)
	})
	if err != nil {
		return err
	}
	slow := make(chan error, 1)
	go func() {
		slow <- a.ask(b, &raft.InstallSnapshotRequest{Size: 4 << 20}, new(raft.InstallSnapshotResponse), nil)
	}()
	return beatBeside(a, b, busy, release, slow)
}
