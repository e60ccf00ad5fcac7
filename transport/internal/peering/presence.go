package peering

import (
	"sync"

	"github.com/hashicorp/raft"
)

// Presence counts the accepted connections of each peer. The zero value is ready to use.
type Presence struct {
	mu    sync.Mutex
	conns map[string]int
	lost  func(raft.ServerID)
}

// Watch sets the function that is called when the last connection of a peer has ended.
func (p *Presence) Watch(lost func(raft.ServerID)) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.lost = lost
}

// Add counts a connection of the peer id. The caller must call remove once, when it has ended.
func (p *Presence) Add(id string) (remove func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.conns == nil {
		p.conns = make(map[string]int)
	}
	p.conns[id]++
	return func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		if p.conns[id]--; p.conns[id] > 0 {
			return
		}
		delete(p.conns, id)
		if p.lost != nil {
			p.lost(raft.ServerID(id))
		}
	}
}
