package rejoin

import (
	"encoding/json"
	"os"
	"strings"

	"github.com/forkbikash/keyval/apps/keyval/internal/base/backend"
	"github.com/forkbikash/keyval/apps/keyval/internal/disk/datadir"
	"github.com/forkbikash/keyval/apps/keyval/internal/disk/files"
	"github.com/forkbikash/keyval/apps/keyval/internal/server/membership"
	"github.com/forkbikash/keyval/apps/keyval/internal/server/ports"
)

// A Record says how a node reaches its cluster.
type Record struct {
	datadir.Standing

	HTTPAddrs []string `json:"http_addrs"` // of the other members, and from -join
	RaftAddrs []string `json:"raft_addrs"` // of the other members
	Link      Link     `json:"link"`

	// ListenHTTP and ListenRaft are the node's own -haddr and -raddr.
	ListenHTTP string `json:"listen_http,omitempty"`
	ListenRaft string `json:"listen_raft,omitempty"`

	// Token is the join token that the cluster accepted when the node began to rejoin, if one was needed.
	Token string `json:"token,omitempty"`
}

// A Link holds the settings with which a node calls others. The zero value is plain HTTP.
type Link struct {
	Files     ports.Files    `json:"files,omitzero"`
	Transport backend.Choice `json:"transport"`
	PeerPort  bool           `json:"peer_port,omitempty"`
	RaftBind  string         `json:"raft_bind"`
	RaftAddr  string         `json:"raft_addr"`
	HTTPAddr  string         `json:"http_addr"`
}

// ReadRecord returns the record in a data directory. It is empty if it is damaged or missing, as after an
// older release.
func ReadRecord(dir string) Record {
	var r Record
	if b, err := os.ReadFile(datadir.PeersFile(dir)); err != nil || json.Unmarshal(b, &r) != nil {
		return Record{}
	}
	return r
}

// Write stores r in a data directory.
func (r Record) Write(dir string) error { return files.WriteFile(datadir.PeersFile(dir), r.encode()) }

func (r Record) encode() []byte {
	b, err := json.MarshalIndent(r, "", "  ")
	if err != nil {
		panic(err) // strings and numbers always marshal
	}
	return append(b, '\n')
}

// With returns r with more addresses of other nodes, in the form that [membership.Client] takes.
func (r Record) With(addrs []string) Record {
	for _, addr := range addrs {
		if peer, isRaft := strings.CutPrefix(addr, membership.RaftScheme); isRaft {
			r.RaftAddrs = Merge(r.RaftAddrs, peer)
		} else {
			r.HTTPAddrs = Merge(r.HTTPAddrs, addr)
		}
	}
	return r
}
