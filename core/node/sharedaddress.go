package node

import (
	"fmt"
	"slices"
	"strings"

	"github.com/hashicorp/raft"
)

// Raft's configuration changes one server at a time, and cannot hold an address twice, so members could
// never swap addresses. While another server still has a member's new address, the configuration therefore
// holds it with sharedMark and the member's id appended. Only Raft sees that form.
const sharedMark = "#shared-by-"

// unmarked returns the address to dial for one in Raft's configuration.
func unmarked(addr raft.ServerAddress) raft.ServerAddress {
	plain, _, _ := strings.Cut(string(addr), sharedMark)
	return raft.ServerAddress(plain)
}

func isMarked(s raft.Server) bool { return unmarked(s.Address) != s.Address }

// withoutMarks returns servers with the addresses to dial. It does not change its argument.
func withoutMarks(servers []raft.Server) []raft.Server {
	if !slices.ContainsFunc(servers, isMarked) {
		return servers
	}
	servers = slices.Clone(servers)
	for i := range servers {
		servers[i].Address = unmarked(servers[i].Address)
	}
	return servers
}

// maySwap reports whether all members understand shared addresses.
func (n *Node) maySwap() bool { return n.replica.version.Load() >= addressVersion }

// entryFor returns what Raft's configuration can hold for a member at addr.
func (n *Node) entryFor(id raft.ServerID, addr raft.ServerAddress) raft.ServerAddress {
	taken := func(s raft.Server) bool { return s.ID != id && s.Address == addr }
	if n.maySwap() && slices.ContainsFunc(n.raft.GetConfiguration().Configuration().Servers, taken) {
		return addr + sharedMark + raft.ServerAddress(id)
	}
	return addr
}

// setServer adds a server to Raft's configuration, or changes its address or promotes it. The caller must
// hold the membership lock.
func (n *Node) setServer(id raft.ServerID, addr raft.ServerAddress, suffrage raft.ServerSuffrage) error {
	set := n.raft.AddNonvoter
	if suffrage == raft.Voter {
		set = n.raft.AddVoter
	}
	return n.awaitConfigChange(set(id, n.entryFor(id, addr), 0, n.changeTimeout()))
}

// unmarkAddresses removes the marks of addresses that are no longer shared. The caller must hold the
// membership lock.
func (n *Node) unmarkAddresses() {
	for _, s := range n.raft.GetConfiguration().Configuration().Servers {
		if addr := unmarked(s.Address); isMarked(s) && n.entryFor(s.ID, addr) == addr {
			if err := n.setServer(s.ID, addr, s.Suffrage); err != nil {
				n.log.Debug("failed to record that an address is no longer shared", "id", s.ID, "error", err)
				return
			}
		}
	}
}

// checkResponder returns err, or else an error if another node than id has responded. keyval's transports
// deliver a request only to the node that it names, but those of hashicorp/raft do not.
func checkResponder(id raft.ServerID, resp raft.RPCHeader, err error) error {
	if err == nil && len(resp.ID) > 0 && string(resp.ID) != string(id) {
		return fmt.Errorf("node %.64q answers at the address of %s", resp.ID, id)
	}
	return err
}
