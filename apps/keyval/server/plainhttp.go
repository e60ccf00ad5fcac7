package server

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"regexp"
	"strings"
	"time"

	"github.com/forkbikash/keyval/client/api"
)

// encrypted has all connections of l encrypted. Whoever asks in plain HTTP is told how to ask.
func (s *server) encrypted(l net.Listener) net.Listener {
	return tlsListener{l, s.https.Server(), s.id.nodeID}
}

type tlsListener struct {
	net.Listener
	conf *tls.Config
	node string
}

// Accept returns a *tls.Conn, by which net/http knows that it speaks HTTPS.
func (l tlsListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return tls.Server(&beginning{Conn: c, node: l.node}, l.conf), nil
}

// beginning looks at the first bytes of a connection.
type beginning struct {
	net.Conn
	node string
	seen bool
}

var errPlainHTTP = errors.New("the client sent plain HTTP")

// Read implements net.Conn. TLS begins with a byte that is no letter.
func (c *beginning) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if c.seen || n == 0 {
		return n, err
	}
	c.seen = true
	if p[0] < 'A' || p[0] > 'Z' {
		return n, err
	}
	host := c.LocalAddr().String()
	if m := hostHeader.FindSubmatch(p[:n]); m != nil {
		host = string(m[1])
	}
	c.explain(host)
	return 0, errPlainHTTP
}

// plainHost matches a host that is safe to paste into a shell, and hostHeader finds one in a request.
var (
	plainHost  = regexp.MustCompile(`^[\w.:\[\]-]{1,260}$`)
	hostHeader = regexp.MustCompile(`(?i)\nHost: *(\S+)\r\n`)
)

// httpsRequired is the answer to a request in plain HTTP for a host.
func httpsRequired(host string) api.Problem {
	url := "URL"
	if plainHost.MatchString(host) {
		url = "https://" + host
	}
	return api.Problem{
		Type: "about:blank", Title: http.StatusText(http.StatusBadRequest), Status: http.StatusBadRequest, Code: "https_required",
		Detail: "this node requires HTTPS: log in with keyval login " + url + ", or write https:// before its address and trust its authority (-ca, curl --cacert); " +
			"a joining node needs -join-token-file, or -http-cert and -http-key if the cluster has certificates from elsewhere",
	}
}

// explain answers in plain HTTP, and waits a moment until the client has read it: a
// connection that is closed with something unread takes the answer with it.
func (c *beginning) explain(host string) {
	body, err := json.Marshal(httpsRequired(host))
	if err != nil {
		return
	}
	_ = c.SetDeadline(time.Now().Add(time.Second))
	_, err = fmt.Fprintf(c.Conn, "HTTP/1.1 400 Bad Request\r\n%s: %s\r\nContent-Type: %s\r\nContent-Length: %d\r\nConnection: close\r\n\r\n%s",
		api.HeaderNode, c.node, api.ProblemType, len(body), body)
	if half, ok := c.Conn.(*net.TCPConn); ok && err == nil && half.CloseWrite() == nil {
		_, _ = io.CopyN(io.Discard, c.Conn, 1<<20)
	}
}

// handshakeLog says less of clients that do not get to ask anything: many only look
// whether the port is open.
type handshakeLog struct{ slog.Handler }

// Handle implements slog.Handler.
func (h handshakeLog) Handle(ctx context.Context, r slog.Record) error {
	if strings.Contains(r.Message, "TLS handshake error") {
		r.Level = slog.LevelInfo
		if strings.HasSuffix(r.Message, "EOF") || strings.HasSuffix(r.Message, "connection reset by peer") {
			r.Level = slog.LevelDebug
		}
		if !h.Enabled(ctx, r.Level) {
			return nil
		}
	}
	return h.Handler.Handle(ctx, r)
}

// refuseWith answers for a node with a problem.
func refuseWith(w http.ResponseWriter, node string, p api.Problem) {
	w.Header().Set(api.HeaderNode, node)
	answer(w, p.Status, api.ProblemType, p)
}
