package clientcmd

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/address"
	"github.com/forkbikash/keyval/apps/keyval/certs"
	"github.com/forkbikash/keyval/apps/keyval/cmdline"
	"github.com/forkbikash/keyval/client/api/pinned"
)

// endpoints parses a comma-separated list of the nodes' HTTP addresses.
func endpoints(to *[]string) func(string) error {
	return func(s string) error {
		var urls []string
		for e := range strings.SplitSeq(s, ",") {
			u, err := endpointURL(strings.TrimSpace(e))
			if err != nil {
				return err
			}
			urls = append(urls, u)
		}
		*to = distinct(urls)
		return nil
	}
}

// endpointURL takes what -join does, and the address of a proxy with TLS before
// the nodes.
func endpointURL(e string) (string, error) {
	if !strings.HasPrefix(e, "https://") {
		return address.URL(e)
	}
	u, err := url.Parse(e)
	if err != nil || u.Host == "" || u.User != nil || u.RawQuery != "" || u.Fragment != "" {
		return "", fmt.Errorf("%q: write https://host:port and nothing after it but a path", e)
	}
	return strings.TrimSuffix(e, "/"), nil
}

// overHTTPS has the addresses of a list mean https:// that do not say how a node is asked.
func overHTTPS(list string) string {
	all := strings.Split(list, ",")
	for i, e := range all {
		if u, err := address.URL(strings.TrimSpace(e)); err == nil && !strings.Contains(e, "://") {
			all[i] = "https" + strings.TrimPrefix(u, "http")
		}
	}
	return strings.Join(all, ",")
}

// reach ends a command when nobody is there. The client itself goes on trying,
// which suits a program that lives longer than the nodes' restarts.
type reach struct {
	dialer net.Dialer
	tls    *tls.Config
	hosts  int
	login  bool // somebody has logged in there
	withCA bool // -ca says whom to trust
	give   context.CancelCauseFunc

	mu       sync.Mutex
	answered bool
	failed   map[string]error // by address
}

// unreachableError says that no node took a connection.
type unreachableError struct{ why []string }

func (e *unreachableError) Error() string {
	return fmt.Sprintf("no node answers: %s: is it running, and is this its HTTP address? Name others with -endpoints", strings.Join(e.why, ", "))
}

// insecureError says that nodes took a connection, and none could be trusted or asked in
// the way that was meant.
type insecureError struct {
	why  []string
	code int // of the program's exit
}

func (e *insecureError) Error() string {
	return "no node can be asked: " + strings.Join(e.why, "; ")
}

func newReach(w way, give context.CancelCauseFunc) *reach {
	var hosts []string
	for _, text := range w.endpoints {
		if u, err := url.Parse(text); err == nil {
			hosts = append(hosts, u.Host)
		}
	}
	secure := w.secure
	if secure == nil {
		secure = &tls.Config{MinVersion: tls.VersionTLS12}
	}
	// Of a login that is under way, nothing else is known yet.
	loggedIn := w.login != nil && w.login.ClusterID != ""
	return &reach{dialer: net.Dialer{Timeout: 2 * time.Second}, tls: secure, hosts: len(distinct(hosts)), login: loggedIn, withCA: w.withCA, give: give, failed: make(map[string]error)}
}

func (r *reach) transport() *http.Transport {
	return &http.Transport{DialContext: r.dial, DialTLSContext: r.dialTLS, MaxIdleConnsPerHost: 16}
}

func (r *reach) dial(ctx context.Context, network, addr string) (net.Conn, error) {
	conn, err := r.dialer.DialContext(ctx, network, addr)
	r.note(ctx, addr, err)
	return conn, err
}

// handshakeTimeout is for a machine that is busy.
const handshakeTimeout = 5 * time.Second

func (r *reach) dialTLS(ctx context.Context, network, addr string) (net.Conn, error) {
	within, cancel := context.WithTimeout(ctx, r.dialer.Timeout+handshakeTimeout)
	defer cancel()
	conn, err := (&tls.Dialer{NetDialer: &r.dialer, Config: r.tls}).DialContext(within, network, addr)
	r.note(ctx, addr, err)
	var refused *net.OpError
	switch {
	case errors.As(err, &refused) && refused.Op == "dial":
		return nil, err
	case err != nil:
		return nil, &net.OpError{Op: "dial", Net: network, Err: err} // nothing was asked yet
	}
	return conn, nil
}

// note ends the command once every node has failed and none has answered.
func (r *reach) note(ctx context.Context, addr string, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	switch {
	case err == nil:
		r.answered = true
	case ctx.Err() == nil: // else nobody waited for it
		r.failed[addr] = address.PlainError(err)
	}
	if !r.answered && len(r.failed) >= r.hosts {
		r.give(r.unreachable())
	}
}

// unreachable is the error of nodes that have all failed. A certificate that is wrong is
// told before a node that is not there.
func (r *reach) unreachable() error {
	var silent []string
	insecure := &insecureError{code: cmdline.ExitFailure}
	for addr, err := range r.failed {
		if words, commandLine := r.whyNot(addr, err); words != "" {
			insecure.why = append(insecure.why, addr+": "+words)
			if commandLine {
				insecure.code = cmdline.ExitUsage
			}
			continue
		}
		silent = append(silent, fmt.Sprintf("%s (%v)", addr, err))
	}
	if len(insecure.why) > 0 {
		slices.Sort(insecure.why)
		return insecure
	}
	slices.Sort(silent)
	return &unreachableError{silent}
}

// whyNot says what is wrong with a node's certificate, if anything is.
func (r *reach) whyNot(addr string, err error) (words string, commandLine bool) {
	other := errors.Is(err, pinned.ErrOtherAuthority)
	var plain tls.RecordHeaderError
	switch {
	case r.login && (other || !r.withCA && errors.As(err, new(x509.UnknownAuthorityError))):
		return "its certificate is from another authority than at the login, so it was told nothing: if the cluster was made anew, or has replaced its authority, log in again with keyval login; else somebody may be in its place", true
	case other:
		return "its certificate is not from the authority with that fingerprint, so it was told nothing: it is a node of another cluster, or somebody is in its place", true
	case r.login && errors.As(err, &plain) && string(plain.RecordHeader[:4]) == "HTTP":
		return "it serves plain HTTP, where nobody has to log in, and nobody can: keyval logout forgets a login", true
	}
	words, commandLine = certs.WhyNot(err)
	if errors.As(err, new(x509.UnknownAuthorityError)) {
		words += ", or log in with keyval login https://" + addr
	}
	return words, commandLine
}

// whyUnreachable is what ended the command, if that was its reach.
func whyUnreachable(ctx context.Context) error { return givenUp(context.Cause(ctx)) }

// givenUp is what [reach.unreachable] says, with its exit code; nil for any other error.
func givenUp(cause error) error {
	var silent *unreachableError
	var insecure *insecureError
	switch {
	case errors.As(cause, &silent):
		return cmdline.ExitError{Code: cmdline.ExitFailure, Err: silent}
	case errors.As(cause, &insecure):
		return cmdline.ExitError{Code: insecure.code, Err: insecure}
	}
	return nil
}
