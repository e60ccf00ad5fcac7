package grpctransport

import (
	"bytes"
	"io"
	"net"
	"strings"
	"testing"

	"github.com/hashicorp/raft"
	"google.golang.org/grpc"

	"github.com/forkbikash/keyval/rafttransport"
	"github.com/forkbikash/keyval/rafttransport/transporttest"
	"github.com/forkbikash/keyval/transport/grpctransport/raftpb"
	"github.com/forkbikash/keyval/transport/internal/flow"
	"github.com/forkbikash/keyval/transport/internal/testbed"
)

// acquainted is a transport that knows, as after a heartbeat, that its peers report parts.
type acquainted struct{ *network }

func (a acquainted) meet(id raft.ServerID, target raft.ServerAddress) {
	if p, err := a.remote(id, target); err == nil {
		p.reports.Store(true)
	}
}

func (a acquainted) AppendEntries(id raft.ServerID, target raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	a.meet(id, target)
	return a.network.AppendEntries(id, target, args, resp)
}

func (a acquainted) InstallSnapshot(id raft.ServerID, target raft.ServerAddress, args *raft.InstallSnapshotRequest, resp *raft.InstallSnapshotResponse, data io.Reader) error {
	a.meet(id, target)
	return a.network.InstallSnapshot(id, target, args, resp, data)
}

func TestRulesWithReports(t *testing.T) {
	open := func(c rafttransport.Config) (rafttransport.Transport, error) {
		n, err := Open(c)
		if err != nil {
			return nil, err
		}
		return acquainted{n.(*network)}, nil
	}
	for _, r := range transporttest.Rules() {
		if r.Name == "snapshot-deadline" || !strings.Contains(r.Name, "snapshot") && r.Name != "random" {
			continue
		}
		t.Run(r.Name, func(t *testing.T) {
			if err := testbed.CheckRule(t, r.Name, open, r.Check); err != nil {
				t.Errorf("%s: %v", r.Description, err)
			}
		})
	}
}

// wholeOnly does not support parts and reports. It responds with the bytes that it has received.
type wholeOnly struct {
	raftpb.UnimplementedRaftServiceServer
}

func (wholeOnly) AppendEntries(stream raftpb.RaftService_AppendEntriesServer) error {
	for {
		m, err := stream.Recv()
		if err != nil {
			return nil //nolint:nilerr // the caller has finished
		}
		resp := &raftpb.AppendEntriesResponse{Success: m.GetTerm() > 0}
		for _, l := range m.GetEntries() {
			resp.LastLog += uint64(len(l.GetData()))
		}
		if err := stream.Send(resp); err != nil {
			return err
		}
	}
}

func (wholeOnly) InstallSnapshot(stream raftpb.RaftService_InstallSnapshotServer) error {
	resp := new(raftpb.InstallSnapshotResponse)
	for {
		m, err := stream.Recv()
		if err != nil {
			return stream.SendAndClose(resp)
		}
		resp.Term += uint64(len(m.GetData()))
	}
}

// If parts stop reaching a peer, as behind a proxy, one large request and one snapshot fail, and the next ones arrive.
func TestPeerWithoutParts(t *testing.T) {
	const size = 4 * flow.Large
	l, err := net.Listen("tcp", testbed.FreeAddr(t))
	if err != nil {
		t.Fatal(err)
	}
	server := grpc.NewServer(grpc.ForceServerCodecV2(new(codec)))
	raftpb.RegisterRaftServiceServer(server, wholeOnly{})
	go server.Serve(l) //nolint:errcheck // returns after Stop
	defer server.Stop()
	n, to := testbed.Open(t, Open, rafttransport.Config{ID: "a"}).(*network), raft.ServerAddress(l.Addr().String())

	for name, send := range map[string]func() (uint64, error){
		"request": func() (uint64, error) {
			var resp raft.AppendEntriesResponse
			err := n.AppendEntries("b", to, &raft.AppendEntriesRequest{Term: 1, Entries: []*raft.Log{{Data: make([]byte, size)}}}, &resp)
			return resp.LastLog, err
		},
		"snapshot": func() (uint64, error) {
			var resp raft.InstallSnapshotResponse
			err := n.InstallSnapshot("b", to, &raft.InstallSnapshotRequest{Size: size}, &resp, bytes.NewReader(make([]byte, size)))
			return resp.Term, err
		},
	} {
		acquainted{n}.meet("b", to)
		if _, err := send(); err == nil {
			t.Errorf("the first %s: got no error", name)
		}
		if got, err := send(); got != size || err != nil {
			t.Errorf("the second %s: %d bytes arrived, %v, want %d", name, got, err, size)
		}
	}
}
