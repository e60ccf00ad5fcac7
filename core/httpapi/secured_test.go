package httpapi

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/forkbikash/keyval/client/api/mux"
	"github.com/forkbikash/keyval/core/access"
	"github.com/forkbikash/keyval/core/command"
	"github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/credentials"
	"github.com/forkbikash/keyval/core/fsm"
	"github.com/forkbikash/keyval/core/node"
)

// secured is a cluster with the leader n1 and the follower n2, which share one state. Its users are
// root; anna, who may read and write the prefix a and has the rights members and settings; and ben,
// who may do nothing.
type secured struct {
	stateNode // of the leader
	follower  stateNode
	nodes     *peerConns
	atLeader  *httptest.Server
	elsewhere *httptest.Server

	bearer map[string]string // header lines by user; empty for an anonymous client
}

// followingNode proposes nothing.
type followingNode struct{ stateNode }

func (n followingNode) Propose(ctx context.Context, c *commandpb.Command) (fsm.Result, error) {
	results, err := n.ProposeAll(ctx, []*commandpb.Command{c})
	if err != nil {
		return fsm.Result{}, err
	}
	return results[0], nil
}

func (n followingNode) ProposeAll(context.Context, []*commandpb.Command) ([]fsm.Result, error) {
	leader, _ := n.Leader()
	return nil, &node.NotLeaderError{Leader: leader}
}

// peerConns tracks the connections of nodes, standing in for their certificates.
type peerConns struct {
	net.Dialer
	conns sync.Map // by both ends: connections to two servers can have the same port here
}

func (c *peerConns) dial(ctx context.Context, network, addr string) (net.Conn, error) {
	conn, err := c.DialContext(ctx, network, addr)
	if err != nil {
		return nil, err
	}
	ends := [2]string{conn.LocalAddr().String(), conn.RemoteAddr().String()}
	c.conns.Store(ends, true)
	return &peerConn{conn, func() { c.conns.Delete(ends) }}, nil
}

type peerConn struct {
	net.Conn
	forget func()
}

func (c *peerConn) Close() error {
	c.forget() // the next one with these ends may be a client's
	return c.Conn.Close()
}

func (c *peerConns) peerNode(r *http.Request) (string, bool) {
	to, _ := r.Context().Value(http.LocalAddrContextKey).(net.Addr)
	_, is := c.conns.Load([2]string{r.RemoteAddr, fmt.Sprint(to)})
	return "n2", is
}

func (s *secured) options(n Node) testOptions {
	return testOptions{
		Dial: s.nodes.dial, PeerNode: s.nodes.peerNode,
		Credentials: credentials.NewChecker(credentials.Config{Rules: n.Access}),
	}
}

func newSecured(t testing.TB) *secured {
	t.Helper()
	s := newSecuredState(t)
	leader := newHandler(s.stateNode, s.options(s.stateNode))
	s.atLeader = serveHandler(t, leader)
	s.follower.follow(at("n1", s.atLeader))
	s.elsewhere = serveHandler(t, newHandler(followingNode{s.follower}, s.options(s.follower)))
	return s
}

// newSecuredState is newSecured without servers.
func newSecuredState(t testing.TB) *secured {
	t.Helper()
	s := &secured{stateNode: newStateNode(), follower: stateNode{newFake("n2")}, nodes: &peerConns{}, bearer: map[string]string{"nobody": ""}}
	s.follower.state = s.state
	s.change(t, command.AddRole(&commandpb.Role{
		Name: "a", Permissions: []*commandpb.Permission{{From: []byte("a"), To: []byte("b"), Read: true, Write: true}},
		Rights: []commandpb.Right{commandpb.Right_RIGHT_MEMBERS, commandpb.Right_RIGHT_SETTINGS},
	}))
	s.addUser(t, "root", access.Root)
	s.addUser(t, "anna", "a")
	s.addUser(t, "ben")
	s.change(t, command.Enforce(true))
	s.change(t, command.Write(command.Put([]byte("a"), []byte("1")), command.Put([]byte("b"), []byte("2"))))
	return s
}

func (s *secured) change(t testing.TB, c *commandpb.Command) fsm.Result {
	t.Helper()
	r, _ := s.Propose(t.Context(), c)
	if r.Err != nil {
		t.Fatalf("%v: %v", c, r.Err)
	}
	return r
}

// addUser creates a user with a token, and returns its id.
func (s *secured) addUser(t testing.TB, name string, roles ...string) (token uint64) {
	t.Helper()
	id := s.change(t, command.AddUser(&commandpb.User{Name: name, Roles: roles})).ID
	secret, hash := credentials.NewSecret()
	token = s.change(t, command.AddToken(&commandpb.Token{User: id, Kind: commandpb.Token_KIND_PROGRAM, SecretHash: hash})).ID
	s.bearer[name] = "Authorization: Bearer " + credentials.FormatToken(token, secret)
	return token
}

// askAs sends one request, with header lines.
func askAs(t testing.TB, s *httptest.Server, method, target, headers, body string) (*http.Response, string) {
	t.Helper()
	return callServerAs(t, method, s.URL+target, headers, body)
}

// callServerAs is callServer with header lines.
func callServerAs(t testing.TB, method, url, headers, body string) (*http.Response, string) {
	t.Helper()
	r, err := http.NewRequest(method, url, strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	r.Header = headerOf(headers)
	client := http.Client{Timeout: time.Minute, CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}
	resp, err := client.Do(r)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close() //nolint:errcheck // it was only read
	answered, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	return resp, string(answered)
}

func headerOf(lines string) http.Header {
	h := http.Header{}
	for line := range strings.Lines(lines) {
		name, value, _ := strings.Cut(strings.TrimSuffix(line, "\n"), ": ")
		h.Add(name, value)
	}
	return h
}

// openStreams opens one stream for each set of header lines, at its first operation.
type openStreams struct {
	transport http.Transport
	open      map[string]*mux.Conn
}

// do serves an operation in a batch with others of the same user. It returns 401 if an anonymous
// client cannot open a stream.
func (o *openStreams) do(t *testing.T, s *httptest.Server, headers string, operation mux.Operation) (status int, body string) {
	t.Helper()
	key := s.URL + headers
	c := o.open[key]
	if c == nil {
		var err error
		if c, err = mux.Open(t.Context(), &o.transport, s.URL, headerOf(headers)); err != nil {
			if !strings.Contains(err.Error(), "401") {
				t.Fatal(err)
			}
			return http.StatusUnauthorized, err.Error()
		}
		t.Cleanup(c.Abort)
		if o.open == nil {
			o.open = map[string]*mux.Conn{}
		}
		o.open[key] = c
	}
	var others sync.WaitGroup
	for range 3 {
		others.Go(func() { _, _ = c.Do(t.Context(), &mux.Operation{Method: "GET", Target: "/key/other"}, time.Time{}) })
	}
	r, err := c.Do(t.Context(), &operation, time.Time{})
	others.Wait()
	if err != nil {
		t.Fatal(err)
	}
	return r.Status, string(r.Body)
}
