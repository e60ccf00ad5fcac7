package raftguard

import (
	"errors"
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

// slowWire is a transport on a slow link, without pipelines. Like most, it times out a request after a
// fixed duration.
type slowWire struct {
	*raft.InmemTransport
	to             raft.ServerID
	roundTrip      time.Duration
	bytesPerSecond int
}

func (w slowWire) AppendEntries(id raft.ServerID, target raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	const timeout = 10 * time.Second
	if id == w.to {
		took := w.roundTrip
		for _, l := range args.Entries {
			took += time.Duration(len(l.Data)) * time.Second / time.Duration(w.bytesPerSecond)
		}
		if time.Sleep(min(took, timeout)); took > timeout {
			return errors.New("timeout")
		}
	}
	return w.InmemTransport.AppendEntries(id, target, args, resp)
}

func (slowWire) AppendEntriesPipeline(raft.ServerID, raft.ServerAddress) (raft.AppendPipeline, error) {
	return nil, raft.ErrPipelineReplicationNotSupported
}

func TestRequestSize(t *testing.T) {
	for _, tc := range []struct {
		name                    string
		entries, size           int
		roundTrip               time.Duration
		bytesPerSecond, seconds int
	}{
		{"large entries on a thin link", 100, 100_000, time.Millisecond, 125_000, 100},
		{"small entries on a long link", 8000, 100, 250 * time.Millisecond, 12_500_000, 5},
	} {
		t.Run(tc.name, func(t *testing.T) {
			fault(t, func(l *lab) bool {
				a := l.start("a", setup{
					wire: func(w *raft.InmemTransport) raft.Transport { return slowWire{w, "b", tc.roundTrip, tc.bytesPerSecond} },
					config: func(c *raft.Config) {
						if !l.plain {
							c.MaxAppendEntries = ReadEntries
						}
					},
				}, "a")
				l.leader(a)
				for range tc.entries {
					if err := a.Apply(make([]byte, tc.size), 0).Error(); err != nil {
						l.Fatal(err)
					}
				}
				b := l.start("b", setup{}, "a")
				if err := a.AddNonvoter("b", "b", 0, 0).Error(); err != nil {
					l.Fatal(err)
				}
				time.Sleep(time.Duration(tc.seconds) * time.Second)
				return b.LastIndex() < a.LastIndex()
			})
		})
	}
}
