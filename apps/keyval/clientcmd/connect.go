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
	"github.com/forkbikash/keyval/apps/keyval/logins"
	"github.com/forkbikash/keyval/client"
	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/client/api/pinned"
)

// way is how a cluster is asked, and as whom.
type way struct {
	endpoints []string
	secure    *tls.Config   // nil for the defaults
	login     *client.Login // nil for nobody
	withCA    bool          // secure trusts no other than -ca does
}

// client returns one that goes on trying.
func (w way) client(o client.Options) (*client.Client, error) {
	if o.TLS = w.secure; w.login != nil {
		o.Token = w.login.Token
	}
	return client.New(w.endpoints, o)
}

// connect returns a client that ends the command when nobody is there.
func (s *session) connect(w way) (*client.Client, error) {
	reach := newReach(w, s.give)
	o := client.Options{Timeout: s.timeout, Transport: reach.transport()}
	if s.bounded {
		o.WatchTimeout = s.timeout
	}
	return w.client(o)
}

// useLogins has the command go to the cluster that somebody has logged in to, unless it is told
// of another. A certificate of one's own says who asks, too, and counts more.
func (s *session) useLogins(ctx context.Context, cmd *command) (err error) {
	named := cmd.flag("-endpoints")
	if cmd.logsIn {
		if err := named.Parse(overHTTPS(named.String())); err != nil {
			return err
		}
	}
	s.logins, err = client.ReadLogins(s.loginFile)
	if err != nil {
		s.logins = nil
		missing := errors.Is(err, client.ErrNoLogin)
		if named.Chosen() || cmd.logsIn || missing && s.loginFile == "" {
			return nil
		}
		if missing {
			return cmdline.Usagef("no login in %s: create one with keyval login", s.loginFile)
		}
		return cmdline.Usagef("%s", cause(err))
	}
	if cmd.flag("-cert").Chosen() {
		s.logins = nil
		return nil
	}
	for _, f := range []*cmdline.Setting{named, cmd.flag("-compare")} {
		if f == nil || !f.Chosen() {
			continue
		}
		if err := s.askAsKnown(ctx, f); err != nil {
			return err
		}
	}
	if !named.Chosen() && !cmd.logsIn {
		s.endpoints = s.logins[0].Endpoints
	}
	return nil
}

// askAsKnown has nodes asked over HTTPS if their cluster is one that somebody has logged in to, and
// f does not say how.
func (s *session) askAsKnown(ctx context.Context, f *cmdline.Setting) error {
	var known []string
	list := overHTTPS(f.String())
	if list == f.String() || endpoints(&known)(list) != nil {
		return nil
	}
	if logins.Of(s.logins, known) == nil && s.loginShown(ctx, known) == nil {
		return nil
	}
	return f.Parse(list)
}

// way is the one to a cluster. A token goes to no other than it is from.
func (s *session) way(ctx context.Context, endpoints []string) (w way, err error) {
	w = way{endpoints: endpoints, secure: s.given, login: logins.Of(s.logins, endpoints)}
	if w.login == nil {
		w.login = s.loginShown(ctx, endpoints)
	}
	if w.login == nil {
		return w, nil
	}
	if w.secure, err = w.login.TLS(); err == nil && s.given != nil {
		w.secure, w.withCA = bothOf(s.given, w.secure), true
	}
	return w, err
}

// loginShown finds the login to nodes by what they show: they may have other names, or be newer
// than it. Only the cluster's own authority proves that. Nothing is sent there yet.
func (s *session) loginShown(ctx context.Context, endpoints []string) *client.Login {
	isPlain := func(e string) bool { return !strings.HasPrefix(e, "https://") }
	isOwn := func(l client.Login) bool { return l.Authority != "" }
	if slices.ContainsFunc(endpoints, isPlain) || !slices.ContainsFunc(s.logins, isOwn) {
		return nil
	}
	asked := strings.Join(endpoints, ",")
	if l := s.shown[asked]; l != nil {
		return l
	}
	shown, err := certificates(ctx, unchecked(endpoints))
	if err != nil {
		return nil // which the command is about to tell
	}
	for _, l := range s.logins {
		if _, err := (pinned.Token{Authority: l.Authority}).Find(shown); err == nil && isOwn(l) {
			s.shown = map[string]*client.Login{asked: &l}
			return &l
		}
	}
	return nil
}

// bothOf trusts whom both do.
func bothOf(a, b *tls.Config) *tls.Config {
	conf := a.Clone()
	conf.VerifyConnection = func(state tls.ConnectionState) error {
		if b.VerifyConnection != nil {
			return b.VerifyConnection(state)
		}
		_, err := state.PeerCertificates[0].Verify(options(state, b.RootCAs))
		return err
	}
	return conf
}

// header says who asks, for those who have no [client.Client].
func (w way) header() http.Header {
	if w.login == nil {
		return nil
	}
	return http.Header{"Authorization": {"Bearer " + w.login.Token}}
}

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
		return "", fmt.Errorf("%q: use https://host:port, optionally followed by a path", e)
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
	return fmt.Sprintf("no node answers: %s: is it running, and is this its HTTP address? Use -endpoints to specify other nodes", strings.Join(e.why, ", "))
}

// insecureError says that nodes took a connection, and none could be trusted or asked in
// the way that was meant.
type insecureError struct {
	why  []string
	code int // of the program's exit
}

func (e *insecureError) Error() string {
	return "cannot connect to any node: " + strings.Join(e.why, "; ")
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
		return "its certificate is from a different CA than at login, so nothing was sent: if the cluster was recreated or has rotated its CA, log in again with keyval login; otherwise the node may be an impostor", true
	case other:
		return "its certificate is not from the CA with that fingerprint, so nothing was sent: it belongs to another cluster or is an impostor", true
	case r.login && errors.As(err, &plain) && string(plain.RecordHeader[:4]) == "HTTP":
		return "it serves plain HTTP, where logging in is neither needed nor possible: remove the saved login with keyval logout", true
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

const (
	// firstAnswer is how long a command waits until an endpoint says what it belongs to.
	firstAnswer = time.Second
	// Others have so many times as long as the first took, and this much at least: one
	// machine that is off must not hold up every command.
	patienceFactor = 4
	leastPatience  = 20 * time.Millisecond
)

// checkEndpoints refuses endpoints of different clusters: what one command writes, the
// next would not find. Nodes without a leader do not count, since a recovery may have left
// them over.
func (s *session) checkEndpoints(ctx context.Context) error {
	if len(s.endpoints) == 1 {
		return nil
	}
	type answer struct {
		from   string
		status api.Status
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	answers := make(chan answer, len(s.endpoints))
	for _, e := range s.endpoints {
		go func() {
			status, _ := s.Status(ctx, e) // one that does not answer has no leader either
			answers <- answer{e, status}
		}()
	}
	began, late := time.Now(), time.After(firstAnswer)
	var first answer
	for range s.endpoints {
		select {
		case a := <-answers:
			switch {
			case a.status.Leader == nil:
			case first.from == "":
				first, late = a, time.After(max(leastPatience, patienceFactor*time.Since(began)))
			case a.status.ClusterID != first.status.ClusterID:
				return cmdline.Usagef("the endpoints belong to different clusters, %s to %s and %s to %s: specify nodes of one cluster",
					first.from, first.status.ClusterID, a.from, a.status.ClusterID)
			}
		case <-late:
			return nil
		}
	}
	return nil
}
