package server

import (
	"errors"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/internal/observe/doctor"
	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/core/node"
)

// byHTTPAddr is a peerClient that calls members at their HTTP addresses.
type byHTTPAddr struct{ http.RoundTripper }

func (byHTTPAddr) URLOf(m node.Peer) string { return "http://" + m.HTTPAddr }

// slowNode fails each request, after a delay longer than results are cached.
type slowNode struct{}

func (slowNode) RoundTrip(*http.Request) (*http.Response, error) {
	time.Sleep(2 * overviewEvery)
	return nil, errors.New("no answer")
}

func TestSlowExaminationIsReused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := &overview{self: node.Peer{HTTPAddr: "node"}, members: func() (none node.Cluster) { return none }, peers: byHTTPAddr{slowNode{}}, last: new(doctor.Examination)}
		first, _ := o.examine(t.Context())
		if next, _ := o.examine(t.Context()); next != first {
			t.Error("a request that waited for an examination began another one")
		}
	})
}

// members is a cluster that its first node probes. The names describe how each behaves.
type members struct{ asked atomic.Int32 }

func (m *members) ID() string { return "self" }

func (m *members) Cluster() (c node.Cluster) {
	for _, id := range []string{"self", "well", "frozen", "moved", "stranger"} {
		c.Members = append(c.Members, node.Member{ID: id, HTTPAddr: id + ":1", RaftAddr: id + ":2"})
	}
	return c
}

func (m *members) Reach(id string) error {
	m.asked.Add(1)
	switch id {
	case "frozen":
		time.Sleep(10 * time.Second) // the patience of the transport
		return errors.New("timeout")
	case "moved":
		return errors.New("connection refused")
	}
	return nil
}

func (m *members) RoundTrip(r *http.Request) (*http.Response, error) {
	w := httptest.NewRecorder()
	switch id, _, _ := strings.Cut(r.URL.Host, ":"); id {
	case "frozen":
		<-r.Context().Done()
		return nil, r.Context().Err()
	case "moved":
		w.Header().Set(api.HeaderNode, "another")
	case "stranger":
	default:
		w.Header().Set(api.HeaderNode, id)
	}
	return w.Result(), nil
}

// A node reports whether it can reach each other member, in time, however often it is asked.
func TestPeerProberReportsEachMember(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := new(members)
		r := peerProber{peers: byHTTPAddr{m}}
		began := time.Now()
		got := r.others(m)
		if took := time.Since(began); took != reachTimeout {
			t.Errorf("it took %v, want %v", took, reachTimeout)
		}
		const late = "no response within 1.5s"
		want := []api.PeerReach{
			{ID: "well"},
			{ID: "frozen", HTTPError: late, RaftError: late, RaftTimedOut: true},
			{ID: "moved", HTTPError: "a different node, another, is listening at that address", RaftError: "connection refused"},
			{ID: "stranger", HTTPError: "the server at that address is not a keyval node"},
		}
		if len(got) != len(want) {
			t.Fatalf("got %+v", got)
		}
		for i := range want {
			want[i].HTTPAddr, want[i].RaftAddr = want[i].ID+":1", want[i].ID+":2"
			if got[i] != want[i] {
				t.Errorf("got  %+v\nwant %+v", got[i], want[i])
			}
		}
		r.others(m)
		if n := m.asked.Load(); n != 4 {
			t.Errorf("%d questions by Raft's transport at once, want 4", n)
		}
		time.Sleep(reachEvery)
		r.others(m) // the frozen one still owes an answer
		if n := m.asked.Load(); n != 7 {
			t.Errorf("%d questions by Raft's transport later, want 7", n)
		}
		_ = r.close() // has no error
		if r.begin("well", func() {}) {
			t.Error("a probe began after close")
		}
	})
}
