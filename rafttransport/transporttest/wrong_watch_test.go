package transporttest

import (
	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/rafttransport"
	"github.com/forkbikash/keyval/rafttransport/memtransport"
)

// watcher is a PeerWatcher whose two methods can be replaced.
type watcher struct {
	honest
	watch func(func(raft.ServerID))
	probe func(raft.ServerID, raft.ServerAddress) error
}

func (w *watcher) WatchPeers(lost func(raft.ServerID))                 { w.watch(lost) }
func (w *watcher) Probe(id raft.ServerID, at raft.ServerAddress) error { return w.probe(id, at) }

func wrongWatcher(spoil func(*watcher)) wrong {
	return func(n *memtransport.Network) rafttransport.Opener {
		return func(c rafttransport.Config) (rafttransport.Transport, error) {
			t, err := n.Open(c)
			if err != nil {
				return nil, err
			}
			correct := t.(rafttransport.PeerWatcher)
			w := &watcher{t.(honest), correct.WatchPeers, correct.Probe}
			spoil(w)
			return w, nil
		}
	}
}

var wrongWatchers = map[string]wrong{
	"peer-lost": wrongWatcher(func(w *watcher) { w.watch = func(func(raft.ServerID)) {} }),
	"probe": wrongWatcher(func(w *watcher) {
		w.probe = func(id raft.ServerID, at raft.ServerAddress) error {
			return w.AppendEntries(id, at, new(raft.AppendEntriesRequest), new(raft.AppendEntriesResponse))
		}
	}),
	"probe-fails": wrongWatcher(func(w *watcher) {
		probe := w.probe
		w.probe = func(_ raft.ServerID, at raft.ServerAddress) error { return probe("", at) }
	}),
}
