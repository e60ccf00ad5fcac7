package ports

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/forkbikash/keyval/transport/checksum"
)

// flipConn damages a text in either direction.
type flipConn struct {
	net.Conn
	text string
}

func (c flipConn) flip(p []byte) []byte {
	if i := bytes.Index(p, []byte(c.text)); i >= 0 {
		p[i+len(c.text)-1] ^= 1
	}
	return p
}

func (c flipConn) Write(p []byte) (int, error) { return c.Conn.Write(c.flip(bytes.Clone(p))) }

func (c flipConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	c.flip(p[:n])
	return n, err
}

func TestCallsRejectDamage(t *testing.T) {
	const request = `{"id":"node2"}`
	for _, tt := range []struct {
		name, damage, response string
		older                  bool
		want                   error
	}{
		{name: "intact", damage: "nothing", response: "cluster1"},
		{name: "a long response", damage: "nothing", response: strings.Repeat("x", maxChecked+1)},
		{name: "an older release", damage: "nothing", response: "cluster1", older: true},
		{name: "the request", damage: "node2", want: checksum.ErrDamaged},
		{name: "the path", damage: "/join", want: checksum.ErrDamaged},
		{name: "the response", damage: "cluster1", response: "cluster1", want: checksum.ErrDamaged},
		{name: "the status", damage: "HTTP/1.1 200", response: "cluster1", want: checksum.ErrDamaged},
	} {
		t.Run(tt.name, func(t *testing.T) {
			var h http.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if got, _ := io.ReadAll(r.Body); string(got) != request || r.URL.Path != "/join" {
					t.Errorf("the node got %s at %s, want %s at /join", got, r.URL.Path, request)
				}
				_, _ = io.WriteString(w, tt.response)
			})
			if !tt.older {
				h = checkCalls(h)
			}
			s := httptest.NewServer(h)
			defer s.Close()
			client := http.Client{Transport: checkedCalls{&http.Transport{
				DisableKeepAlives: true,
				DialContext: func(ctx context.Context, network, addr string) (net.Conn, error) {
					c, err := new(net.Dialer).DialContext(ctx, network, addr)
					return flipConn{c, tt.damage}, err
				},
			}}}
			resp, err := client.Post(s.URL+"/join", "application/json", strings.NewReader(request))
			if !errors.Is(err, tt.want) {
				t.Fatalf("got %v, want %v", err, tt.want)
			}
			if err == nil {
				defer resp.Body.Close() //nolint:errcheck // it is only read
				if got, _ := io.ReadAll(resp.Body); string(got) != tt.response {
					t.Errorf("got %.20q, want %.20q", got, tt.response)
				}
			}
		})
	}
}
