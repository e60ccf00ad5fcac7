package membership

import (
	"bytes"
	"context"
	"encoding/json"
	"log/slog"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/core/node"
)

// open returns a node that knows no other node.
func open(t *testing.T) *node.Node {
	t.Helper()
	_, transport := raft.NewInmemTransport("a")
	n, err := node.Open(node.Config{
		ID: "a", RaftAddr: "a", HTTPAddr: "a", ClusterID: "cluster", Incarnation: 1,
		Store: raft.NewInmemStore(), Snapshots: new(node.MemorySnapshots), Transport: transport,
		LogStoreName: "test", TransportName: "test", Logger: slog.New(slog.DiscardHandler),
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := n.Close(); err != nil {
			t.Error(err)
		}
	})
	return n
}

// A node that lost leadership before it knew what was committed must learn that from the next
// leader.
func TestBriefLeaderHasNotCaughtUp(t *testing.T) {
	k := &Keeper{Node: open(t)}
	if k.measure(t.Context(), node.Peer{ID: k.Node.ID()}) {
		t.Error("it has nothing more to learn")
	}
}

// A name may resolve to another node for a while, for example after all addresses have changed.
// Retries must reach the leader as soon as the name resolves to it.
func TestNameOfAnotherNode(t *testing.T) {
	served := func(by string) (addr string) {
		s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set(api.HeaderNode, by)
			_ = json.NewEncoder(w).Encode(api.Status{
				ClusterID: "cluster", Node: api.Node{ID: by}, Leader: &api.Node{ID: "leader"}, CaughtUp: true,
			})
		}))
		t.Cleanup(s.Close)
		return s.Listener.Addr().String()
	}
	other, leader := served("other"), served("leader")
	at := other
	k := &Keeper{Node: open(t), Client: quietClient()}
	k.Client.HTTP = NewHTTP(func(ctx context.Context, network, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, network, at)
	})
	named := node.Peer{ID: "leader", HTTPAddr: "leader.example:11000"}
	if k.measure(t.Context(), named) {
		t.Fatal("it has learned from another node what is committed")
	}
	at = leader
	if !k.measure(t.Context(), named) {
		t.Error("it does not ask the leader, to which the name leads now")
	}
}

// A node that knows no other node logs what would help.
func TestLogsAdviceWithoutKnownPeers(t *testing.T) {
	var said bytes.Buffer
	k := &Keeper{Node: open(t), Client: New(slog.New(slog.NewTextHandler(&said, nil)))}
	k.ask(t.Context())
	if !strings.Contains(said.String(), "start it with -join") {
		t.Errorf("it says %q", said.String())
	}
}

func TestLogsRefusedAddress(t *testing.T) {
	const reason = "member a is alive at old and cannot also be at a"
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", api.ProblemType)
		w.WriteHeader(http.StatusConflict)
		_ = json.NewEncoder(w).Encode(api.Problem{Code: "id_clash", Detail: reason})
	}))
	defer s.Close()
	var said bytes.Buffer
	k := &Keeper{Node: open(t), Client: New(slog.New(slog.NewTextHandler(&said, nil))), Addrs: []string{s.Listener.Addr().String()}}
	k.ask(t.Context())
	if !strings.Contains(said.String(), reason) {
		t.Errorf("the log lacks the reason: %q", said.String())
	}
	if got := k.addresses(); len(got) > 0 {
		t.Errorf("the node would ask %v again, and take the other process's place once that is down", got)
	}
}

type fakeCompared struct {
	members []node.Member
	got     map[string]map[uint64]uint64
}

func (*fakeCompared) ID() string { return "n0" }

func (f *fakeCompared) Cluster() node.Cluster {
	return node.Cluster{ClusterID: "cluster", Members: f.members}
}

func (f *fakeCompared) CompareStates(others map[string]map[uint64]uint64) { maps.Copy(f.got, others) }

// Each other member is asked, and only an answer from that member counts.
func TestCompareOnce(t *testing.T) {
	answer := func(id, cluster, version string) string {
		return peer(t, says(http.StatusOK, "application/json", id,
			`{"node_id":"`+id+`","cluster_id":"`+cluster+`","command_version":`+version+`,"checksums":{"64":"f00000000000000a","65":"1"}}`))
	}
	f := &fakeCompared{got: map[string]map[uint64]uint64{}}
	for id, addr := range map[string]string{
		"n0": "127.0.0.1:1", "unknown": "",
		"same":    answer("same", "cluster", "1"),
		"moved":   answer("other", "cluster", "1"),
		"founded": answer("founded", "d", "1"),
		"newer":   answer("newer", "cluster", "1000"),
		"older":   peer(t, says(http.StatusNotFound, "application/problem+json", "older", `{"code":"not_found"}`)),
	} {
		f.members = append(f.members, node.Member{ID: id, HTTPAddr: addr})
	}
	compareOnce(t.Context(), f, quietClient())
	want := map[uint64]uint64{64: 0xf00000000000000a, 65: 1}
	if len(f.got) != 2 || !maps.Equal(f.got["same"], want) || !maps.Equal(f.got["newer"], want) {
		t.Errorf("compared with %v, want only what the members same and newer answered", f.got)
	}
}
