package peers

import "github.com/hashicorp/raft"

// Relocate redirects the requests to a member from its recorded address to another, and reports whether
// that is new. If all members change address at once, no leader could otherwise be elected to record the
// new ones. Connections are bound to a node id, so a wrong address cannot reach the wrong node.
//
// The redirection ends with a call in which both addresses are the same, or when the recorded one changes.
func (t *Tracker) Relocate(id raft.ServerID, recorded, to raft.ServerAddress) (changed bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	p := t.record(id)
	changed = p.addressFor(recorded) != to
	p.address, p.movedTo = recorded, to
	return changed
}

// AddressOf returns where to send a request to a member with the given recorded address.
func (t *Tracker) AddressOf(id raft.ServerID, recorded raft.ServerAddress) raft.ServerAddress {
	t.mu.Lock()
	defer t.mu.Unlock()
	if p := t.records[id]; p != nil {
		return p.addressFor(recorded)
	}
	return recorded
}

func (p *Peer) addressFor(recorded raft.ServerAddress) raft.ServerAddress {
	if p.address == recorded && p.movedTo != "" {
		return p.movedTo
	}
	return recorded
}
