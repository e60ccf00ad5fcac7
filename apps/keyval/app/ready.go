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
probe for containers and service managers: it needs no shell and no login. With -wait, it waits
for a node that is starting, as during a rolling upgrade.

Usage:
  keyval ready [flags]

Flags:
`

// probe checks one node, as a service manager does.
type probe struct {
	addr    string
	live    bool          // check only liveness
	timeout time.Duration // for one check
	wait    time.Duration // for all checks; 0 checks once
}

// readyCommand is keyval ready.
func (p program) readyCommand() *cli.Command {
	var ask probe
	var addrs []string
	var out output
	haddr := &cmdline.Setting{
		Name: "haddr", Arg: "HOST:PORT",
		Usage: "the node's HTTP address, as passed to the node", Default: "localhost:11000",
		Parse: cmdline.Text(&ask.addr, address.Check),
	}
	settings := []*cmdline.Setting{
		haddr,
		{
			// KEYVAL_ENDPOINTS would make a container's probe depend on the other nodes.
			Name: "endpoints", Arg: "ADDR,...", NoEnv: true, Usage: "check these nodes instead, one after the other; all must be ready",
			Parse: probeAddrs(&addrs),
		},
		out.setting(),
		{Name: "live", NoEnv: true, Usage: "check only liveness; a node that is waiting for its cluster is live", Parse: cmdline.Bool(&ask.live)},
		{
			Name: "timeout", Arg: "TIME", NoEnv: true, Usage: "how long to wait for an answer", Default: "5s",
			Parse: cmdline.Duration(&ask.timeout, time.Millisecond, time.Hour),
		},
		{
			Name: "wait", Arg: "TIME", NoEnv: true, Usage: "how long to keep checking until the node is ready", Shown: "check once",
			Parse: cmdline.DurationOrNone(&ask.wait, time.Millisecond, 24*time.Hour),
		},
	}
	return p.plain(plainCommand{
		name: "ready", summary: "check whether the local node is ready", head: readyHead, settings: settings,
		argHint: func(string) string { return "use -haddr to specify the node" },
		run: func(ctx context.Context) (err error) {
			if addrs == nil {
				addrs = []string{ask.addr}
			} else if haddr.Given() {
				return cmdline.Usagef("-haddr and -endpoints are mutually exclusive")
			}
			var state string
			for _, ask.addr = range addrs {
				if state, err = ask.run(ctx); err != nil {
					return err
				}
			}
			_ = out.print(p.Stdout, state, map[string]any{"state": state}) // the exit code is the result
			return nil
		},
	})
}

// probeAddrs returns a parser for a list of addresses. It drops their schemes, since a probe tries both.
func probeAddrs(to *[]string) func(string) error {
	return func(list string) error {
		for e := range strings.SplitSeq(list, ",") {
			url, err := address.URL(strings.TrimPrefix(strings.TrimSuffix(strings.TrimSpace(e), "/"), "https://"))
			if err != nil {
				return err
			}
			*to = append(*to, strings.TrimPrefix(url, "http://"))
		}
		return nil
	}
}

// probeInterval is the pause between checks with -wait.
const probeInterval = 100 * time.Millisecond

// run checks the node until it passes or p.wait is over.
func (p probe) run(ctx context.Context) (string, error) {
	if p.wait == 0 {
		return p.check(ctx)
	}
	waiting, cancel := context.WithTimeout(ctx, p.wait)
	defer cancel()
	reason := fmt.Errorf("the node at %s did not answer", p.addr)
	for waiting.Err() == nil {
		state, err := p.check(waiting)
		if err == nil {
			return state, nil
		}
		if end, _ := waiting.Deadline(); time.Now().Before(end) { // otherwise the check was cut short
			reason = err
		}
		select {
		case <-waiting.Done():
		case <-time.After(probeInterval):
		}
	}
	if ctx.Err() != nil {
		return "", errors.New("interrupted")
	}
	return "", fmt.Errorf("gave up after %v: %w", p.wait, reason)
}

// check returns "ready" or "live", or an error that explains why the node is not.
func (p probe) check(ctx context.Context) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, p.timeout)
	defer cancel()
	state, path := "ready", "/readyz"
	if p.live {
		state, path = "live", "/healthz"
	}
	status, body, err := p.get(ctx, path)
	switch {
	case errors.Is(err, context.DeadlineExceeded):
		return "", fmt.Errorf("the node at %s did not answer within %v", p.addr, p.timeout)
	case err != nil:
		return "", fmt.Errorf("no node answers at %s: %w; start the node, or give its HTTP address with -haddr or KEYVAL_HADDR", p.addr, address.PlainError(err))
	case status == http.StatusOK:
		return state, nil
	}
	var answer api.Readiness
	_ = json.Unmarshal(body, &answer) // a server that is not a node gives no reasons
	var why []string
	for _, c := range answer.Checks {
		if !c.OK {
			why = append(why, c.Reason)
		}
	}
	if len(why) == 0 {
		why = []string{fmt.Sprintf("GET %s returned %d", path, status)}
	}
	return "", fmt.Errorf("the node at %s is not %s: %s", p.addr, state, strings.Join(why, "; "))
}

// get tries HTTPS first and falls back to plain HTTP. In the opposite order, a node that serves
// HTTPS would log a failed handshake for every probe.
func (p probe) get(ctx context.Context, path string) (status int, body []byte, err error) {
	t := &http.Transport{DisableKeepAlives: true, TLSClientConfig: &tls.Config{
		// The probe sends no secrets and reads only a status. The certificate may name a different
		// host than the listen address.
		InsecureSkipVerify: true, //nolint:gosec // as above
	}}
	addr := p.addr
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
	defer resp.Body.Close() //nolint:errcheck // read-only
	const maxBody = 1 << 20 // bytes; far more than any response
	body, err = io.ReadAll(io.LimitReader(resp.Body, maxBody))
	return resp.StatusCode, body, err
}
