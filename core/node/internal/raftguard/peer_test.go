package raftguard

import (
	"encoding/json"
	"io"
	"slices"
	"strings"
	"sync"

	"github.com/hashicorp/raft"
)

// peer is a node that the test controls. It talks to the node with the ID "node".
type peer struct {
	*lab
	*raft.InmemTransport
	id string
}

// peer opens a peer that never responds.
func (l *lab) peer(id string) peer { return peer{l, l.wire(id), id} }

// voter opens a peer that grants every vote and accepts every entry.
func (l *lab) voter(id string) peer {
	p := l.peer(id)
	over := make(chan struct{})
	l.Cleanup(func() { close(over) })
	go func() {
		for {
			select {
			case rpc := <-p.Consumer():
				switch r := rpc.Command.(type) {
				case *raft.RequestPreVoteRequest:
					rpc.Respond(&raft.RequestPreVoteResponse{Term: r.Term, Granted: true}, nil)
				case *raft.RequestVoteRequest:
					rpc.Respond(&raft.RequestVoteResponse{Term: r.Term, Granted: true}, nil)
				case *raft.AppendEntriesRequest:
					rpc.Respond(&raft.AppendEntriesResponse{Term: r.Term, Success: true}, nil)
				}
			case <-over:
				return
			}
		}
	}()
	return p
}

func (p peer) header() raft.RPCHeader {
	return raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(p.id), Addr: []byte(p.id)}
}

// append sends an AppendEntries request, and reports whether it was accepted.
func (p peer) append(request raft.AppendEntriesRequest) bool {
	p.Helper()
	request.RPCHeader = p.header()
	var resp raft.AppendEntriesResponse
	if err := p.AppendEntries("node", "node", &request, &resp); err != nil {
		p.Fatal(err)
	}
	return resp.Success
}

// entries returns commands of a term, from index first on.
func entries(term, first uint64, data ...string) []*raft.Log {
	var all []*raft.Log
	for i, d := range data {
		all = append(all, &raft.Log{Index: first + uint64(i), Term: term, Data: []byte(d)})
	}
	return all
}

// snapshot sends a snapshot up to entry 3 of term 3, and reports whether it was accepted.
func (p peer) snapshot(data string) bool {
	const term, index = 3, 3
	p.Helper()
	request := &raft.InstallSnapshotRequest{
		RPCHeader: p.header(), SnapshotVersion: 1, Term: term, LastLogIndex: index, LastLogTerm: term, Size: int64(len(data)),
		Configuration: raft.EncodeConfiguration(members("node", p.id)), ConfigurationIndex: 1,
	}
	var resp raft.InstallSnapshotResponse
	err := p.InstallSnapshot("node", "node", request, &resp, strings.NewReader(data))
	return err == nil && resp.Success
}

// register is a state machine that remembers every command.
type register struct {
	mu      sync.Mutex
	applied []string
}

func (r *register) Apply(l *raft.Log) any { return r.ApplyBatch([]*raft.Log{l})[0] }

func (r *register) ApplyBatch(logs []*raft.Log) []any {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, l := range logs {
		if l.Type == raft.LogCommand {
			r.applied = append(r.applied, string(l.Data))
		}
	}
	return make([]any, len(logs))
}

func (r *register) all() []string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Clone(r.applied)
}

func (r *register) Snapshot() (raft.FSMSnapshot, error) { return written(r.all()), nil }

func (r *register) Restore(rc io.ReadCloser) error {
	defer rc.Close() //nolint:errcheck // read-only
	return r.read(rc)
}

func (r *register) read(from io.Reader) error {
	var applied []string
	if err := json.NewDecoder(from).Decode(&applied); err != nil {
		return err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.applied = applied
	return nil
}

type written []string

func (w written) Persist(sink raft.SnapshotSink) error {
	if err := json.NewEncoder(sink).Encode(w); err != nil {
		return err
	}
	return sink.Close()
}

func (written) Release() {}
