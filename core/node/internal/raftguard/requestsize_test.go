package raftguard

import (
	"errors"
	"testing"
	"testing/synctest"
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

// A follower that falls behind on a thin link stores entries every few seconds.
func TestPipelineRequestsStayShort(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newLab(t, false)
		a := l.start("a", setup{
			wire: func(w *raft.InmemTransport) raft.Transport {
				return pipelinedWire{slowWire: slowWire{w, "b", time.Millisecond, 250_000}}
			},
			config: func(c *raft.Config) { c.MaxAppendEntries = ReadEntries },
		}, "a")
		l.leader(a)
		b := l.start("b", setup{}, "a")
		if err := a.AddNonvoter("b", "b", 0, 0).Error(); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second)
		value := make([]byte, 100_000)
		for i := range 4 {
			before := b.LastIndex()
			for range 70 { // four times what the link carries
				a.Apply(value, 0)
				time.Sleep(100 * time.Millisecond)
			}
			if b.LastIndex() == before {
				t.Errorf("period %d: the follower has stored nothing in 7 s", i)
			}
		}
		time.Sleep(5 * time.Minute) // for the rest
	})
}
