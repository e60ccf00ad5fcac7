package cluster

import (
	"bufio"
	"encoding/json"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/forkbikash/keyval/apps/keyval/internal/cli/session"
	"github.com/forkbikash/keyval/client"
	"github.com/forkbikash/keyval/client/api"
)

// Diverged nodes are an error, not just a detail in the table.
func TestStatusOfADivergedNode(t *testing.T) {
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		w.Header().Set(api.HeaderNode, "n2")
		_, _ = io.WriteString(w, `{"node":{"id":"n2"},"diverged_from":["n0","n1"]}`)
	}))
	defer node.Close()
	c, err := client.New([]string{node.URL}, client.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	var out strings.Builder
	s := &session.Session{Client: c, Format: session.FormatTable, Stdout: bufio.NewWriter(&out)}
	err = status(t.Context(), s, []string{node.URL}, nil)
	if err == nil || !strings.Contains(err.Error(), "n2 from n0 and n1") {
		t.Errorf("got error %v, want that n2 differs from n0 and n1", err)
	}
	if err := s.Stdout.Flush(); err != nil || !strings.Contains(out.String(), "n2") {
		t.Errorf("the table is %q, %v", out.String(), err)
	}
}

// serveJSON starts a node that responds to each path with its body, and to others as if it were starting.
func serveJSON(t *testing.T, bodies map[string]any) (addr string) {
	t.Helper()
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		w.Header().Set(api.HeaderNode, "n")
		body := bodies[r.URL.Path]
		if body == nil {
			body = api.Problem{Status: http.StatusServiceUnavailable, Code: "starting", Detail: "this node is waiting to join"}
		}
		if p, ok := body.(api.Problem); ok {
			w.Header().Set("Content-Type", api.ProblemType)
			w.WriteHeader(p.Status)
		}
		_ = json.NewEncoder(w).Encode(body)
	}))
	t.Cleanup(node.Close)
	return node.Listener.Addr().String()
}

func TestStatusOfNodesThatAreNotMembers(t *testing.T) {
	node := func(id, cluster string) string {
		return serveJSON(t, map[string]any{"/status": api.Status{Node: api.Node{ID: id, State: "follower"}, ClusterID: cluster}})
	}
	own, old, waiting := node("n1", "new"), node("n2", "old"), serveJSON(t, nil)
	claimed := &api.Usage{WarningDetails: []api.Warning{{Code: api.WarningClaimed, Wiped: true}}}
	wiped := serveJSON(t, map[string]any{"/status": api.Status{Node: api.Node{ID: "n1"}, ClusterID: "new", Usage: claimed}})
	first := api.Member{ID: "n1", HTTPAddr: own}
	const mixed = "the nodes belong to different clusters, new (n1) and old (n2)"
	for _, c := range []struct {
		name      string
		endpoints []string
		members   []api.Member // nil without -all
		says      string       // in the error
		state     string       // in keyval members
	}{
		{"among the endpoints", []string{own, old}, nil, mixed, ""},
		{"among the endpoints of -all", []string{own, old}, []api.Member{first}, mixed, ""},
		{"at a member's address", []string{own}, []api.Member{first, {ID: "n2", HTTPAddr: old}}, mixed, "other cluster"},
		{"alone after losing its data", []string{wiped}, []api.Member{{ID: "n1", HTTPAddr: wiped}}, "n1 has founded an empty cluster", ""},
		{"waiting to join", []string{own}, []api.Member{first, {ID: "n2", HTTPAddr: waiting}}, "n2 is starting (this node is waiting to join)", "starting"},
	} {
		t.Run(c.name, func(t *testing.T) {
			cluster := api.Cluster{ClusterID: "new", Members: c.members}
			kv, err := client.New([]string{"http://" + serveJSON(t, map[string]any{"/cluster": cluster})}, client.Options{})
			if err != nil {
				t.Fatal(err)
			}
			defer kv.Close()
			var out strings.Builder
			s := &session.Session{Client: kv, Stdout: bufio.NewWriter(&out)}
			for _, e := range c.endpoints {
				s.Endpoints = append(s.Endpoints, "http://"+e)
			}
			asked := s.Endpoints
			if c.members != nil {
				asked = nil
				for _, m := range c.members {
					asked = append(asked, session.MemberURL(cluster, m))
				}
			}
			for _, s.Format = range []session.Format{session.FormatJSON, session.FormatTable} {
				if err := status(t.Context(), s, asked, c.members); err == nil || !strings.Contains(err.Error(), c.says) {
					t.Errorf("got the error %v, want %q", err, c.says)
				}
			}
			if err := s.Stdout.Flush(); err != nil || strings.Contains(out.String(), noAnswer) {
				t.Errorf("the status is %q, %v", out.String(), err)
			}
			out.Reset()
			if err := errors.Join(listMembers(t.Context(), s), s.Stdout.Flush()); err != nil || !strings.Contains(out.String(), c.state) {
				t.Errorf("the members are %q, %v; want the state %q", out.String(), err, c.state)
			}
		})
	}
}

// A node of another cluster does not know the login, which is no reason to say that it has expired.
func TestStatusOfANodeThatRefusesTheLogin(t *testing.T) {
	refusal := api.Problem{Status: http.StatusUnauthorized, Code: "unauthorized"}
	other := serveJSON(t, map[string]any{"/status": refusal, "/cluster": refusal})
	own := serveJSON(t, map[string]any{
		"/status":  api.Status{ClusterID: "new"},
		"/cluster": api.Cluster{ClusterID: "new", Members: []api.Member{{ID: "n2", HTTPAddr: other}}},
	})
	s := &session.Session{Endpoints: []string{"http://" + own, "http://" + other}, Stdout: bufio.NewWriter(io.Discard)}
	var err error
	s.Client, err = client.New(s.Endpoints, client.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	for range s.Endpoints { // each is asked first once
		if err := statusOfMembers(t.Context(), s); err == nil || !strings.Contains(err.Error(), "n2 refuses credentials that other nodes accept") {
			t.Errorf("got %v, want that n2 refuses the credentials", err)
		}
	}
}

// The leader's warnings about other members are printed once, whichever node is asked.
func TestStatusPrintsTheLeadersWarnings(t *testing.T) {
	silent, behind := api.Warning{Code: api.WarningSilent, Member: "n1"}, api.Warning{Code: api.WarningBehind, Member: "n2"}
	for id, own := range map[string][]api.Warning{"n0": {silent}, "n3": nil} {
		node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Content-Type", "application/json")
			w.Header().Set(api.HeaderNode, id)
			var body any = api.Status{Node: api.Node{ID: id}, Leader: &api.Node{ID: "n0"}, Usage: &api.Usage{WarningDetails: own}}
			if r.URL.Path == "/cluster" {
				body = api.Cluster{WarningDetails: []api.Warning{silent, behind}}
			}
			_ = json.NewEncoder(w).Encode(body)
		}))
		t.Cleanup(node.Close)
		c, err := client.New([]string{node.URL}, client.Options{})
		if err != nil {
			t.Fatal(err)
		}
		var out strings.Builder
		s := &session.Session{Client: c, Format: session.FormatTable, Stdout: bufio.NewWriter(&out)}
		err = errors.Join(status(t.Context(), s, []string{node.URL}, nil), s.Stdout.Flush())
		c.Close()
		if got := out.String(); err != nil || strings.Count(got, silent.String()) != 1 || strings.Count(got, behind.String()) != 1 {
			t.Errorf("the status of %s is %q, %v; want each warning once", id, got, err)
		}
	}
}

// A restarted survivor must not look as if it had lost its data.
func TestStatusOfANodeThatHasNotAppliedItsLog(t *testing.T) {
	for _, caughtUp := range []bool{false, true} {
		asked := []string{"http://" + serveJSON(t, map[string]any{"/status": api.Status{Term: 2, CaughtUp: caughtUp}})}
		c, err := client.New(asked, client.Options{})
		if err != nil {
			t.Fatal(err)
		}
		var notes strings.Builder
		s := &session.Session{Client: c, Format: session.FormatTable, Stdout: bufio.NewWriter(io.Discard), Stderr: &notes}
		err = status(t.Context(), s, asked, nil)
		c.Close()
		if err != nil || strings.Contains(notes.String(), "omit the writes") == caughtUp {
			t.Errorf("caught up %t: got %q, %v", caughtUp, &notes, err)
		}
	}
}

// A user who passes the Raft address gets a hint, however that port reacts to HTTP.
func TestOtherPort(t *testing.T) {
	for name, answer := range map[string]string{"hangs up": "", "speaks TLS": "\x15\x03\x01\x00\x02\x02\x16"} {
		t.Run(name, func(t *testing.T) {
			l, err := net.Listen("tcp", "127.0.0.1:0")
			if err != nil {
				t.Fatal(err)
			}
			defer l.Close()
			go func() {
				for {
					c, err := l.Accept()
					if err != nil {
						return
					}
					_, _ = c.Read(make([]byte, 4096)) // of the request
					_, _ = io.WriteString(c, answer)  // the client may have disconnected
					_ = c.Close()
				}
			}()
			at := "http://" + l.Addr().String()
			c, err := client.New([]string{at}, client.Options{})
			if err != nil {
				t.Fatal(err)
			}
			defer c.Close()
			s := &session.Session{Client: c, Format: session.FormatTable, Stdout: bufio.NewWriter(io.Discard)}
			if err := status(t.Context(), s, []string{at}, nil); err == nil || !strings.Contains(err.Error(), "not its Raft address") {
				t.Errorf("got %v, want it to ask about the port", err)
			}
		})
	}
}
