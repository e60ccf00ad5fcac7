package transporttest

import (
	"bytes"
	"errors"
	"slices"

	"github.com/hashicorp/raft"
)

// largeRules are the last, since they take the longest.
func largeRules() []Rule {
	const takes = "raft.go:installSnapshot"
	return []Rule{
		{Name: "large-batch", Description: "a request with 64 entries of 128 KiB arrives intact", Source: "replication.go:setNewLogs", check: largeBatch},
		{Name: "snapshot-refused", Description: "an early response aborts a snapshot transfer", Source: promised, check: snapshotRefused},
		{Name: "snapshot-large", Description: "a 64 MiB snapshot arrives intact", Source: takes, check: snapshot(64<<20, plain)},
	}
}

func largeBatch(l *lab) error {
	a, b, err := l.pair(answer)
	if err != nil {
		return err
	}
	req := &raft.AppendEntriesRequest{Term: 1, PrevLogEntry: 1}
	for i := range uint64(64) {
		data := bytes.Repeat([]byte{byte(i), 0xff, 7, 3}, 32<<10)
		req.Entries = append(req.Entries, &raft.Log{Index: i + 2, Term: 1, Data: data})
	}
	if err := a.ask(b, req, new(raft.AppendEntriesResponse), nil); err != nil {
		return err
	}
	got := b.requests()[0].(*raft.AppendEntriesRequest)
	if !slices.EqualFunc(got.Entries, req.Entries, func(a, b *raft.Log) bool { return a.Index == b.Index && bytes.Equal(a.Data, b.Data) }) {
		return errors.New("the received entries differ from those sent")
	}
	return nil
}

// snapshotRefused has more to send than any buffer on the way holds.
func snapshotRefused(l *lab) error {
	a, b, err := l.pair(func(rpc raft.RPC) {
		rpc.Respond(&raft.InstallSnapshotResponse{}, errors.New("no room"))
	})
	if err != nil {
		return err
	}
	const size = 64 << 20
	if err := a.install(b, size, &tape{end: size}); err == nil {
		return errors.New("got no error")
	}
	return nil
}
