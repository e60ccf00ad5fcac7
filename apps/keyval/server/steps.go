package server

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gofrs/flock"

	"github.com/forkbikash/keyval/apps/keyval/authority"
	"github.com/forkbikash/keyval/apps/keyval/datadir"
	"github.com/forkbikash/keyval/apps/keyval/membership"
	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/core/command"
	pb "github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/credentials"
	"github.com/forkbikash/keyval/core/fsm"
	"github.com/forkbikash/keyval/core/httpapi"
	"github.com/forkbikash/keyval/core/node"
	"github.com/forkbikash/keyval/core/tick"
	"github.com/forkbikash/keyval/transport"
)

// Short names for the steps between plaintext and TLS.
const (
	plain    = pb.Encryption_ENCRYPTION_UNSPECIFIED
	accepted = pb.Encryption_ENCRYPTION_ACCEPTED
	sent     = pb.Encryption_ENCRYPTION_SENT
	required = pb.Encryption_ENCRYPTION_REQUIRED
)

// steps moves a running node from plaintext to TLS and back, as the cluster decides. It is not used
// by a node whose certificates come from files.
type steps struct {
	s            *server
	peers        *membership.Client
	modeListener *modeListener
	step         atomic.Int32 // governs how connections are dialed and accepted
	unusable     error        // why the transport must not be switched to TLS; set before it is opened

	// These fields belong to the goroutine that starts the node, and later to follow.
	progress authority.Progress
	fresh    *authority.Authority // created here, and not in use yet
	files    []func() error       // close the certificate sources
	keeping  func()               // stops certificate renewal; nil if it is not running
	lock     *flock.Flock         // on an in-memory node's temporary folder; otherwise nil

	// Set by openGate.
	inPlain   http.Handler // the handler while the cluster has no CA
	checker   *credentials.Checker
	barrier   func(context.Context, node.ReadOptions) error
	reconnect func()
}

func (w *steps) now() pb.Encryption { return pb.Encryption(w.step.Load()) }

// settings returns the server TLS configuration of the HTTP port.
func (w *steps) settings() *tls.Config { return w.s.secured.settings() }

// begin restores the step at which a node with cluster-issued certificates starts.
func (w *steps) begin() error {
	var err error
	if w.s.secured.folder, err = w.securityFolder(); err != nil {
		return err
	}
	if w.progress, err = w.s.secured.folder.Progress(); err != nil {
		return err
	}
	if w.s.id.stateful {
		w.s.secured.opened = make(chan struct{})
	}
	if err := w.s.secured.folder.Repair(); err != nil {
		return err
	}
	if w.progress.Step != required {
		w.s.secured.ready.Store(true) // authentication is not required yet
	}
	w.step.Store(int32(w.progress.Step))
	return nil
}

// encryptionAt returns the transport's encryption at a step.
func encryptionAt(step pb.Encryption, conf *tls.Config) transport.Encryption {
	if step == plain {
		return transport.Encryption{}
	}
	return transport.Encryption{TLS: conf, AcceptPlain: step != required, DialPlain: step == accepted}
}

// switchTransport applies a step to Raft's connections.
func (w *steps) switchTransport(step pb.Encryption) error {
	if err := w.Changeable(); err != nil {
		return err
	}
	return w.s.id.transport.(transport.Switchable).SetEncryption(encryptionAt(step, w.s.tls))
}

// transportName returns the transport name that this node advertises.
func (w *steps) transportName() string {
	if w.now() == required && w.s.cfg.Transport.Name == defaultTransport {
		return "tls"
	}
	return w.s.cfg.Transport.Name
}

// Changeable implements httpapi.Encryption.
func (w *steps) Changeable() error {
	if _, ok := w.s.id.transport.(transport.Switchable); !ok {
		return fmt.Errorf("the transport %s cannot change its encryption while it is in use: stop all nodes, and start them with certificates", w.s.cfg.Transport.Name)
	}
	return w.unusable
}

// Required implements httpapi.Encryption.
func (w *steps) Required() bool { return w.now() == required }

// Authorities implements httpapi.Encryption.
func (w *steps) Authorities() string {
	if w.now() == plain {
		return ""
	}
	return w.s.secured.folder.AuthoritiesPEM()
}

// peerNode returns the node that sent r, according to its certificate.
func (w *steps) peerNode(r *http.Request) (id string, ok bool) {
	if r.TLS == nil || w.now() == plain {
		return "", false
	}
	return w.s.peerNode(r)
}

// dialWith returns the dial function for HTTP requests to peers. It uses d for plaintext.
func (w *steps) dialWith(d *net.Dialer) func(ctx context.Context, network, addr string) (net.Conn, error) {
	return func(ctx context.Context, network, addr string) (net.Conn, error) {
		if w.now() >= sent {
			if h := w.s.secured.https.Load(); h != nil { // nil until the node has a certificate
				return h.dial(ctx, network, addr)
			}
		}
		return d.DialContext(ctx, network, addr)
	}
}

// client returns the HTTP client for requests between nodes.
func (w *steps) client() *http.Client {
	return membership.NewHTTP(w.dialWith(&net.Dialer{}))
}

// securityFolder returns the folder for the node's certificates. An in-memory node uses a temporary
// folder, which is removed when it stops.
func (w *steps) securityFolder() (authority.Folder, error) {
	if w.s.id.dir != nil {
		return authority.Folder(datadir.SecurityDir(w.s.id.dir.Path())), nil
	}
	if err := w.unlock(); err != nil {
		return "", err
	}
	f, lock, err := authority.Temporary()
	w.lock = lock
	return f, err
}

// unlock releases an in-memory node's temporary folder.
func (w *steps) unlock() error {
	if w.lock == nil {
		return nil
	}
	return w.lock.Close()
}

// close stops certificate renewal and reloading.
func (w *steps) close() error {
	if w.keeping != nil {
		w.keeping()
		w.keeping = nil
	}
	var errs []error
	for _, end := range w.files {
		errs = append(errs, end())
	}
	w.files = nil
	if w.s.secured != nil && w.s.id.dir == nil {
		errs = append(errs, w.unlock(), os.RemoveAll(string(w.s.secured.folder)))
	}
	return errors.Join(errs...)
}

// keep starts renewing certificates, fetching the CA key and recording the members' keys.
func (w *steps) keep() {
	if w.keeping != nil {
		return
	}
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() { w.s.keepCertificate(ctx, w.peers) })
	running.Go(func() { w.s.bindKeys(ctx) })
	w.keeping = func() {
		cancel()
		running.Wait()
	}
}

// serve installs the handler for the current step.
func (w *steps) serve() {
	if w.inPlain == nil {
		return // not published yet
	}
	if w.now() == plain {
		w.s.gate.serve(w.inPlain)
		return
	}
	w.s.gate.serve(w.requireTLS(w.s.securedHandler(w.inPlain, w.checker)))
}

// followEvery is how often a node checks whether the cluster has taken a step.
const followEvery = 250 * time.Millisecond

// failingFor is how long a step may keep failing before the error is logged.
const failingFor = 5 * time.Second

// follow applies the cluster's steps until ctx is done. On the leader it also proposes them.
func (w *steps) follow(ctx context.Context) {
	var failing time.Time // when the failures began
	reported := ""        // the last error logged, to avoid repeating it
	for tick.Wait(ctx, followEvery) {
		// Until it has caught up, a node sees steps that were taken long ago.
		if !w.s.node.CaughtUp() {
			continue
		}
		err := w.once(ctx, w.s.node.Encryption())
		switch {
		case err == nil:
			failing, reported = time.Time{}, ""
		case failing.IsZero(): // other nodes may be slightly behind
			failing = time.Now()
		case time.Since(failing) > failingFor && err.Error() != reported && ctx.Err() == nil:
			reported = err.Error()
			w.s.log.Warn("cannot apply the cluster's encryption step yet, retrying", "error", err)
		}
	}
}

func (w *steps) once(ctx context.Context, to fsm.Encryption) error {
	leader, _ := w.s.node.Leader()
	leads := leader.ID == w.s.id.nodeID
	if leads && w.lacksSigner(to) {
		return w.takeStep(ctx, accepted)
	}
	if to.Changes > w.progress.Change {
		if err := w.applyStep(ctx, to); err != nil {
			return fmt.Errorf("step %s: %w", httpapi.EncryptionSteps[to.Step], err)
		}
		w.s.log.Info("applied the cluster's encryption step", "step", httpapi.EncryptionSteps[to.Step])
	}
	if w.progress.Enforce && w.s.node.Access().Enforced() {
		w.progress.Enforce = false
		if err := w.s.secured.folder.SetProgress(w.progress); err != nil {
			return err
		}
	}
	if !leads {
		return nil
	}
	return w.lead(ctx, to)
}

// plainGrace is how long in-flight plaintext requests may run after TLS becomes required.
const plainGrace = 2 * time.Second

// applyStep brings this node to the cluster's current step and reports that to the leader. It is
// idempotent.
func (w *steps) applyStep(ctx context.Context, to fsm.Encryption) error {
	if to.Step == accepted && to.Goal == plain && w.now() == plain {
		to.Step = plain // the cluster is returning to plaintext, and the signer may be gone
	}
	// When returning to plaintext, keep the certificates: the CA may have been rotated since.
	if to.Step == accepted && (w.now() == plain || w.now() == accepted && !w.s.secured.folder.Trusts(to.Authority)) {
		leader, _ := w.s.node.Leader()
		if err := w.ensureCertificate(ctx, to, leader.HTTPAddr); err != nil {
			return err
		}
	}
	enforce := w.progress.Enforce || to.Step == required && w.now() != required
	if err := w.change(to); err != nil {
		return err
	}
	if to.Step >= sent {
		w.keep()
		if to.Goal >= sent { // otherwise the key is not needed, and may be lost
			if err := w.s.fetchKey(ctx, w.peers); err != nil {
				return err
			}
		}
	}
	if to.Step == required {
		select {
		case <-time.After(plainGrace):
		case <-ctx.Done():
			return ctx.Err()
		}
		w.modeListener.closePlain()
	}
	w.progress = authority.Progress{Step: to.Step, Change: to.Changes, Enforce: enforce && to.Step == required}
	if to.Step != plain {
		if err := w.s.secured.folder.SetProgress(w.progress); err != nil {
			return err
		}
	}
	w.s.node.NoteEncryption(to.Changes, w.transportName())
	w.notifyLeader(ctx)
	return nil
}

// notifyLeader reports this node's progress now, so that the leader learns of it sooner.
func (w *steps) notifyLeader(ctx context.Context) {
	leader, known := w.s.node.Leader()
	if !known || leader.ID == w.s.id.nodeID || leader.HTTPAddr == "" {
		return
	}
	self := w.s.node.Record()
	self.Announce = true
	if err := w.peers.Join(ctx, leader.HTTPAddr, self); err != nil {
		w.s.log.Debug("cannot report the encryption step to the leader", "error", err)
	}
}

// change makes the node dial and accept only the connections that the step allows.
func (w *steps) change(to fsm.Encryption) error {
	if to.Step == w.now() {
		return nil
	}
	if to.Step != plain && (w.s.secured == nil || w.s.secured.https.Load() == nil) {
		return errors.New("this node has no certificate from the cluster's CA: start it with -secure, or with an empty directory, -join and a token")
	}
	if err := w.switchTransport(to.Step); err != nil {
		return err
	}
	w.step.Store(int32(to.Step))
	if to.Step == required {
		w.s.logEncrypted()
	}
	w.serve()
	if w.reconnect != nil {
		w.reconnect()
	}
	if to.Step != plain {
		return nil
	}
	// Leave nothing behind that would make this node look secured.
	if err := w.close(); err != nil {
		return err
	}
	return w.s.secured.folder.Remove()
}

// ensureCertificate obtains a certificate from the cluster's CA, which may be on this node.
func (w *steps) ensureCertificate(ctx context.Context, to fsm.Encryption, leader string) error {
	if err := w.Changeable(); err != nil {
		return err
	}
	if w.s.secured == nil {
		folder, err := w.securityFolder()
		if err != nil {
			return err
		}
		w.s.secured = &secured{folder: folder, hosts: w.s.cfg.hosts(), asking: w.peers.HTTP}
	}
	if w.s.node != nil {
		w.s.secured.node.Store(w.s.node)
	}
	w.s.secured.ready.Store(true)
	f, self := w.s.secured.folder, w.s.id.inCert()
	// If the node crashes midway, it restarts as a member of an unsecured cluster.
	if err := f.SetProgress(authority.Progress{Step: accepted, Change: w.progress.Change}); err != nil {
		return err
	}
	if w.fresh != nil && w.fresh.Fingerprint() == to.Authority {
		if err := f.Keep(w.fresh); err != nil {
			return err
		}
	}
	own, err := f.Authority()
	switch {
	case err != nil:
		return err
	case own != nil && own.Fingerprint() == to.Authority:
		err = f.Issue(own, self, w.s.secured.hosts)
	default:
		err = w.askLeader(ctx, to, leader)
	}
	if err != nil {
		return err
	}
	return w.useCertificate()
}

// askLeader requests a certificate while the cluster is still unsecured.
func (w *steps) askLeader(ctx context.Context, to fsm.Encryption, leader string) error {
	f := w.s.secured.folder
	request, err := f.Request(w.s.id.inCert(), w.s.secured.hosts)
	if err != nil {
		return err
	}
	var answer authority.Answer
	if err := w.peers.Call(ctx, membership.RequestTimeout, http.MethodPost, leader, authority.CertificatePath, request, &answer); err != nil {
		return fmt.Errorf("ask the leader for a certificate: %w", err)
	}
	if err := f.Accept(answer); err != nil {
		return err
	}
	if !f.Trusts(to.Authority) {
		return errors.New("the leader signed the certificate with a CA other than the cluster's")
	}
	return nil
}

// useCertificate reopens the certificate files and starts using them.
func (w *steps) useCertificate() error {
	for _, end := range w.files {
		if err := end(); err != nil {
			return err
		}
	}
	w.files = nil
	source, web, err := w.s.openCertificates()
	if err != nil {
		return err
	}
	w.files = []func() error{source.Close, web.Close}
	w.s.tls = source.TLS()
	w.s.secured.https.Store(newHTTPS(web))
	if w.now() == plain {
		return nil
	}
	return w.switchTransport(w.now())
}

// lead proposes the next step once all members have applied the current one.
func (w *steps) lead(ctx context.Context, at fsm.Encryption) error {
	if at.Changes == 0 && w.now() == required {
		return w.recordInitialEncryption(ctx)
	}
	enforced := w.s.node.Access().Enforced()
	next, found := at.Next()
	if atEnd := !found && (enforced || !w.progress.Enforce); atEnd || !w.allDone(at) {
		return nil
	}
	switch {
	case found && next < at.Step && enforced:
		// Stop requiring passwords and tokens before they would travel in plaintext.
		if err := w.propose(ctx, command.Enforce(false)); err != nil {
			return err
		}
		w.s.auditOwn("disabled authentication")
		return nil
	case found:
		return w.takeStep(ctx, next)
	default:
		if err := w.s.secured.folder.Secure(ctx, w.s.node); err != nil {
			return err
		}
		w.s.auditOwn("created a token for the user root and enabled authentication")
		w.s.log.Info("authentication is enabled; the credentials of root are in this file", "file", w.s.secured.folder.RootToken())
	}
	return nil
}

// recordInitialEncryption records in the replicated state that the cluster was encrypted from the
// start.
func (w *steps) recordInitialEncryption(ctx context.Context) error {
	own, err := w.s.secured.folder.Authority()
	if err != nil || own == nil {
		return err
	}
	return w.propose(ctx, command.EncryptionStep(required, own.Fingerprint()))
}

func (w *steps) propose(ctx context.Context, c *pb.Command) error {
	r, err := w.s.node.Propose(ctx, c)
	return errors.Join(err, r.Err)
}

// signs reports whether this node has the key of the CA with the given fingerprint.
func (w *steps) signs(fingerprint string) bool {
	if w.fresh != nil && w.fresh.Fingerprint() == fingerprint {
		return true
	}
	if w.s.secured == nil {
		return false
	}
	own, err := w.s.secured.folder.Authority()
	return err == nil && own != nil && own.Fingerprint() == fingerprint
}

// allDone reports whether all members have applied the current step.
func (w *steps) allDone(at fsm.Encryption) bool {
	for _, change := range w.s.node.EncryptionChanges() {
		if change != at.Changes {
			return false
		}
	}
	return true
}

// lacksSigner reports whether certificates are needed but no node may be able to sign them: the
// leader that created the CA is gone, and no other node has its key yet.
func (w *steps) lacksSigner(at fsm.Encryption) bool {
	return at.Step == accepted && at.Goal >= accepted && !w.signs(at.Authority) && (at.Goal > accepted || !w.allDone(at))
}

// takeStep proposes a step. For the step that introduces certificates, it also creates a CA.
func (w *steps) takeStep(ctx context.Context, to pb.Encryption) error {
	if to != accepted || w.now() > accepted {
		return w.propose(ctx, command.EncryptionStep(to, ""))
	}
	var err error
	if w.fresh, err = authority.New(); err != nil {
		return err
	}
	return w.propose(ctx, command.EncryptionStep(to, w.fresh.Fingerprint()))
}

// join brings a node that joins during a transition to the step that the cluster is at.
func (w *steps) join(ctx context.Context, addrs []string) error {
	return w.peers.Retry(ctx, addrs, func(addr string) error {
		var at api.Encryption
		err := w.peers.Call(ctx, membership.RequestTimeout, http.MethodGet, addr, "/encryption", nil, &at)
		switch {
		case errors.As(err, new(*membership.Refusal)):
			return nil // older releases have no encryption steps
		case err != nil:
			return err
		case at.Step != api.EncryptionAccept && at.Step != api.EncryptionSend:
			return nil
		}
		status, err := w.peers.Status(ctx, addr)
		if err != nil {
			return err
		}
		if status.Leader == nil {
			return fmt.Errorf("%s has no leader", addr)
		}
		to := fsm.Encryption{Step: pb.Encryption(slices.Index(httpapi.EncryptionSteps, at.Step)), Changes: at.Change}
		if err := w.ensureCertificate(ctx, to, status.Leader.HTTPAddr); err != nil {
			return err
		}
		if err := w.change(to); err != nil {
			return err
		}
		w.progress = authority.Progress{Step: to.Step, Change: to.Changes}
		return w.s.secured.folder.SetProgress(w.progress)
	})
}
