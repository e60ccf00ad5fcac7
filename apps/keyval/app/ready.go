package app

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/forkbikash/keyval/apps/keyval/address"
	"github.com/forkbikash/keyval/apps/keyval/cmdline"
	"github.com/forkbikash/keyval/client/api"
)

const readyHead = `keyval ready exits with 0 if the local node is ready, and with 1 if it is not. Use it as a
probe for containers and service managers: it needs no shell and no login.

Usage:
  keyval ready [flags]

Flags:
`

// probe asks one node, as a supervisor does.
type probe struct {
	addr     string
	live     bool // it is asked only that
	patience time.Duration
}

// readyCommand is keyval ready.
func (p program) readyCommand() *cli.Command {
	var ask probe
	settings := []*cmdline.Setting{
		{
			Name: "haddr", Arg: "HOST:PORT",
			Usage: "the node's HTTP address, as passed to the node", Default: "localhost:11000",
			Parse: cmdline.Text(&ask.addr, address.Check),
		},
		{Name: "live", NoEnv: true, Usage: "check only liveness; a node that is waiting for its cluster is live", Parse: cmdline.Bool(&ask.live)},
		{
			Name: "timeout", Arg: "TIME", NoEnv: true, Usage: "how long to wait for an answer", Default: "5s",
			Parse: cmdline.Duration(&ask.patience, time.Millisecond, time.Hour),
		},
	}
	return p.plain(plainCommand{
		name: "ready", does: "check whether the local node is ready", head: readyHead, settings: settings,
		instead: func(string) string { return "use -haddr to specify the node" },
		run: func(ctx context.Context) error {
			said, err := ask.run(ctx)
			if err == nil {
				p.Say("%s", said)
			}
			return err
		},
	})
}

// run returns what the node is, or why it is not.
func (a probe) run(ctx context.Context) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, a.patience)
	defer cancel()
	state, path := "ready", "/readyz"
	if a.live {
		state, path = "live", "/healthz"
	}
	status, body, err := a.get(ctx, path)
	switch {
	case errors.Is(err, context.DeadlineExceeded):
		return "", fmt.Errorf("the node at %s did not answer within %v", a.addr, a.patience)
	case err != nil:
		return "", fmt.Errorf("no node answers at %s: %w: set -haddr or KEYVAL_HADDR to its HTTP address", a.addr, address.PlainError(err))
	case status == http.StatusOK:
		return state, nil
	}
	var answer api.Readiness
	_ = json.Unmarshal(body, &answer) // what else answers there gives no reasons
	var why []string
	for _, c := range answer.Checks {
		if !c.OK {
			why = append(why, c.Reason)
		}
	}
	if len(why) == 0 {
		why = []string{fmt.Sprintf("GET %s returned %d", path, status)}
	}
	return "", fmt.Errorf("the node at %s is not %s: %s", a.addr, state, strings.Join(why, "; "))
}

// get asks over HTTPS, and in plain HTTP where that is what the node serves: asked the other
// way round, a node with HTTPS would log each time that somebody did not know.
func (a probe) get(ctx context.Context, path string) (status int, body []byte, err error) {
	t := &http.Transport{DisableKeepAlives: true, TLSClientConfig: &tls.Config{
		// It is told nothing, and asked for one word: the certificate may name another host
		// than the address that the node listens at.
		InsecureSkipVerify: true, //nolint:gosec // as above
	}}
	addr := a.addr
	if address.IsWildcard(addr) {
		addr = "127.0.0.1" + addr[strings.LastIndexByte(addr, ':'):]
	}
	status, body, err = get(ctx, t, "https://"+addr+path)
	var plain tls.RecordHeaderError
	if errors.As(err, &plain) && string(plain.RecordHeader[:4]) == "HTTP" {
		return get(ctx, t, "http://"+addr+path)
	}
	return status, body, err
}

func get(ctx context.Context, t *http.Transport, url string) (status int, body []byte, err error) {
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, url, http.NoBody)
	if err != nil {
		return 0, nil, err
	}
	resp, err := t.RoundTrip(r)
	if err != nil {
		return 0, nil, err
	}
	defer resp.Body.Close() //nolint:errcheck // it is only read
	const most = 1 << 20    // bytes; far beyond any answer
	body, err = io.ReadAll(io.LimitReader(resp.Body, most))
	return resp.StatusCode, body, err
}
