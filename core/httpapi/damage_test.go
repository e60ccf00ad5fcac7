package httpapi

import (
	"bytes"
	"context"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/forkbikash/keyval/client/api"
)

// flipConn damages the next occurrence of a text, in either direction.
type flipConn struct {
	net.Conn
	text *atomic.Pointer[string]
}

func (c flipConn) flip(p []byte) []byte {
	if text := c.text.Load(); text != nil {
		if i := bytes.Index(p, []byte(*text)); i >= 0 && c.text.CompareAndSwap(text, nil) {
			p[i+len(*text)-1] ^= 8
		}
	}
	return p
}

func (c flipConn) Write(p []byte) (int, error) { return c.Conn.Write(c.flip(bytes.Clone(p))) }

func (c flipConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	c.flip(p[:n])
	return n, err
}

// damageCount counts the log lines about damage.
type damageCount struct{ atomic.Int32 }

func (c *damageCount) Write(line []byte) (int, error) {
	if bytes.Contains(line, []byte("damaged in transit")) {
		c.Add(1)
	}
	return len(line), nil
}

func TestForwardingRejectsDamage(t *testing.T) {
	var text atomic.Pointer[string]
	var atLeader, atFollower damageCount
	leader := newFake("n1")
	ls := serve(t, leader, testOptions{Logger: slog.New(slog.NewTextHandler(&atLeader, nil))})
	fs := serve(t, newFake("n2").follow(at("n1", ls)), testOptions{
		Logger: slog.New(slog.NewTextHandler(&atFollower, nil)),
		Dial: func(ctx context.Context, network, addr string) (net.Conn, error) {
			c, err := new(net.Dialer).DialContext(ctx, network, addr)
			return flipConn{c, &text}, err
		},
	})
	put := func(damage string) (*http.Response, string) {
		t.Helper()
		before := leader.proposed()
		text.Store(&damage)
		resp, body := callServer(t, "PUT", fs.URL+"/key/payment", "amount=100")
		if got := leader.proposed() - before; got != 1 || text.Load() != nil {
			t.Errorf("%s: got %d proposals, and damage: %t, want 1 and true", damage, got, text.Load() == nil)
		}
		return resp, body
	}

	for _, damage := range []string{"Keyval-Check", "amount=1", "/key/pay"} {
		if resp, body := put(damage); resp.StatusCode != http.StatusOK {
			t.Errorf("%s: got %d %s, want 200", damage, resp.StatusCode, body)
		}
	}
	resp, body := put(`"revision":4`)
	if p := wantProblem(t, resp.StatusCode, resp.Header, body, 504, api.CodeOutcomeUnknown); !strings.Contains(p.Detail, "damaged in transit") {
		t.Errorf("got %q, want the cause", p.Detail)
	}
	if atLeader.Load() != 1 || atFollower.Load() != 1 {
		t.Errorf("got %d log lines at the leader and %d at the follower, want one at each", atLeader.Load(), atFollower.Load())
	}
}
