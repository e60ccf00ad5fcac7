package membership

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"syscall"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/client/api/pinned"
	"github.com/forkbikash/keyval/core/node"
)

// peer serves the given answers in turn, and then repeats the last one.
func peer(t *testing.T, answers ...http.HandlerFunc) (addr string) {
	t.Helper()
	next := make(chan http.HandlerFunc, len(answers))
	for _, a := range answers {
		next <- a
	}
	last := answers[len(answers)-1]
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		select {
		case a := <-next:
			a(w, r)
		default:
			last(w, r)
		}
	}))
	t.Cleanup(s.Close)
	return strings.TrimPrefix(s.URL, "http://")
}

// says responds like a node, or like another server that names no node.
func says(status int, mediaType, nodeID, body string) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", mediaType)
		if nodeID != "" {
			w.Header().Set(api.HeaderNode, nodeID)
		}
		w.WriteHeader(status)
		_, _ = io.WriteString(w, body) // the client may not read it
	}
}

func quietClient() *Client { return New(slog.New(slog.DiscardHandler)) }

func TestClusterIDOfOtherServices(t *testing.T) {
	for name, c := range map[string]struct {
		answer http.HandlerFunc
		want   string
	}{
		"JSON of something else": {says(200, "application/json", "", `{}`), "names no node"},
		"status of another":      {says(200, "application/json", "", `{"cluster_id":"c1"}`), "names no node"},
		"no cluster":             {says(200, "application/json", "node0", `{}`), "names no cluster"},
		"a long cluster id":      {says(200, "application/json", "node0", `{"cluster_id":"`+strings.Repeat("c", node.MaxName+1)+`"}`), "257 bytes"},
		"a line break in it":     {says(200, "application/json", "node0", `{"cluster_id":"c\n1"}`), "not printable"},
		"an escape in it":        {says(200, "application/json", "node0", `{"cluster_id":"c\u001b[2J"}`), "not printable"},
		"HTML":                   {says(200, "text/html", "", "<html>"), "names no node"},
		"HTML with the header":   {says(200, "text/html", "node0", "<html>"), "not JSON"},
		"404":                    {says(404, "text/plain", "", "no"), "404 Not Found"},
		"500":                    {says(500, "text/plain", "", "no"), "500 Internal"},
	} {
		t.Run(name, func(t *testing.T) {
			addr := peer(t, c.answer)
			_, err := quietClient().Find(context.Background(), []string{addr})
			if !errors.As(err, new(*NotKeyvalError)) || !strings.Contains(err.Error(), c.want) || !utf8.ValidString(err.Error()) {
				t.Errorf("got %v, want that it is not keyval because %s", err, c.want)
			}
			if err != nil && strings.ContainsAny(err.Error(), "\n\x1b") {
				t.Errorf("the error has what was sent as it was: %q", err)
			}
		})
	}
}

// Responses from a node or a load balancer that mean that nothing is up yet are retried.
func TestClusterIDOfALateNode(t *testing.T) {
	started := says(200, "application/json", "node0", `{"cluster_id":"c1"}`)
	starting := says(503, api.ProblemType, "node0", `{"status":503,"code":"starting","detail":"the node is starting"}`)
	for name, before := range map[string]http.HandlerFunc{
		"starting":        starting,
		"bad gateway":     says(502, "text/html", "", "<html>"),
		"unavailable":     says(503, "text/html", "", "<html>"),
		"gateway timeout": says(504, "text/plain", "", ""),
	} {
		t.Run(name, func(t *testing.T) {
			addr := peer(t, before, started)
			if id, err := quietClient().Find(context.Background(), []string{addr}); id != "c1" || err != nil {
				t.Errorf("got %q, %v", id, err)
			}
		})
	}
}

// An address that has responded as a node is still treated as one, however often its connections break.
func TestJoinOverABadNetwork(t *testing.T) {
	drop := func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }
	answer := says(200, "application/json", "node0", `{"cluster_id":"c1"}`)
	addrs := []string{peer(t, answer, drop, drop, drop, answer)}
	client := quietClient()
	if id, err := client.Find(t.Context(), addrs); id != "c1" || err != nil {
		t.Fatalf("got cluster %q and error %v", id, err)
	}
	err := client.JoinVia(t.Context(), addrs, node.JoinRequest{})
	if err != nil {
		t.Errorf("got %v, want it to try until the node answers", err)
	}
}

func TestJoinSendsURLs(t *testing.T) {
	var body []byte
	addr := peer(t, func(w http.ResponseWriter, r *http.Request) {
		body, _ = io.ReadAll(r.Body) // checked below
		says(200, "application/json", "node0", `{"cluster_id":"c1"}`)(w, r)
	})
	if err := quietClient().Join(t.Context(), addr, node.JoinRequest{EtcdID: 42, PeerURLs: "p", ClientURLs: "c"}); err != nil {
		t.Fatal(err)
	}
	if want := `"etcd_id":"2a","peer_urls":"p","client_urls":"c"`; !strings.Contains(string(body), want) {
		t.Errorf("got %s, want %s", body, want)
	}
}

// The leader lease assumes that no node starts an election sooner than the leader would.
func TestOtherHeartbeatTimeout(t *testing.T) {
	addr := peer(t, says(200, "application/json", "node0", `{"cluster_id":"c1","heartbeat_timeout_ms":1000,"node":{"id":"node0"}}`))
	for heartbeat, want := range map[time.Duration]string{
		time.Second:            "",
		150 * time.Millisecond: "node0 has -heartbeat-timeout=1s and this node 150ms: use the same value on all nodes",
	} {
		client := quietClient()
		client.Heartbeat = heartbeat
		_, err := client.Find(t.Context(), []string{addr})
		if (err != nil) != (want != "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("with %v: got %v, want %q", heartbeat, err, want)
		}
	}
}

func TestDropped(t *testing.T) {
	for _, errno := range []error{syscall.ECONNRESET, syscall.EPIPE, io.EOF} {
		if err := fmt.Errorf("POST: %w", &net.OpError{Op: "write", Err: errno}); !dropped(err) {
			t.Errorf("%v: the other side is not taken to have dropped the connection", errno)
		}
	}
	if dropped(syscall.ECONNREFUSED) {
		t.Error("a refused connection is taken for one that was dropped")
	}
}

func TestWaitingNodeDoesNotHideLostQuorum(t *testing.T) {
	waiting := &url.Error{Op: "Post", Err: pinned.ErrNotReady}
	if byRelevance(ErrNoQuorum, waiting) >= 0 {
		t.Errorf("%q does not come before %q", ErrNoQuorum, waiting)
	}
}
