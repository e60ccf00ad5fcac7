package members

import (
	"slices"
	"strings"

	"github.com/hashicorp/raft"
)

// Raft's configuration changes one server at a time, and cannot hold an address twice, so members could
// never swap addresses. While another server still has a member's new address, the configuration therefore
// holds it with sharedMark and the member's id appended. Only Raft sees that form.
const sharedMark = "#shared-by-"

// Unmarked returns the address to dial for one in Raft's configuration.
func Unmarked(addr raft.ServerAddress) raft.ServerAddress {
	plain, _, _ := strings.Cut(string(addr), sharedMark)
	return raft.ServerAddress(plain)
}

func isMarked(s raft.Server) bool { return Unmarked(s.Address) != s.Address }

// WithoutMarks returns servers with the addresses to dial. It does not change its argument.
func WithoutMarks(servers []raft.Server) []raft.Server {
	if !slices.ContainsFunc(servers, isMarked) {
		return servers
	}
	servers = slices.Clone(servers)
	for i := range servers {
		servers[i].Address = Unmarked(servers[i].Address)
	}
	return servers
}

// entryFor returns what Raft's configuration can hold for a member at addr.
func (mg *Manager) entryFor(id raft.ServerID, addr raft.ServerAddress) raft.ServerAddress {
	taken := func(s raft.Server) bool { return s.ID != id && s.Address == addr }
	if slices.ContainsFunc(mg.raft.Configuration(), taken) {
		return addr + sharedMark + raft.ServerAddress(id)
	}
	return addr
}

// setServer adds a server to Raft's configuration, or changes its address or promotes it. The caller must
// hold the membership lock.
func (mg *Manager) setServer(id raft.ServerID, addr raft.ServerAddress, suffrage raft.ServerSuffrage) error {
	set := raft.AddNonvoter
	if suffrage == raft.Voter {
		set = raft.AddVoter
	}
	return mg.raft.Reconfigure(set, id, mg.entryFor(id, addr))
}

// unmarkAddresses removes the marks of addresses that are no longer shared. The caller must hold the
// membership lock.
func (mg *Manager) unmarkAddresses() {
	for _, s := range mg.raft.Configuration() {
		if addr := Unmarked(s.Address); isMarked(s) && mg.entryFor(s.ID, addr) == addr {
			if err := mg.setServer(s.ID, addr, s.Suffrage); err != nil {
				mg.log.Debug("failed to record that an address is no longer shared", "id", s.ID, "error", err)
				return
			}
		}
	}
}
