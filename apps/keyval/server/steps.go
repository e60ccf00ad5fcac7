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
	"github.com/forkbikash/keyval/transport"
)

// The steps between plain text and TLS, by short names.
const (
	plain    = pb.Encryption_ENCRYPTION_UNSPECIFIED
	accepted = pb.Encryption_ENCRYPTION_ACCEPTED
	sent     = pb.Encryption_ENCRYPTION_SENT
	required = pb.Encryption_ENCRYPTION_REQUIRED
)

// steps takes this node from plain text to TLS and back while it serves, as the cluster
// decides. A node that has its certificates from files has none.
type steps struct {
	s     *server
	peers *membership.Client
	door  *door
	step  atomic.Int32 // at which connections are made and accepted

	// What follows belongs to who starts the node, and then to follow.
	progress authority.Progress
	fresh    *authority.Authority // made here, and not in use yet
	files    []func() error       // end the use of the certificates
	keeping  func()               // ends what keeps them valid; nil if nothing does
	lock     *flock.Flock         // of the folder of a node in memory; nil for others

	// Set by publish.
	inPlain   http.Handler // what is served while the cluster has no authority
	checker   *credentials.Checker
	reconnect func()
}

func (w *steps) now() pb.Encryption { return pb.Encryption(w.step.Load()) }

// settings are those for who connects to the HTTP port with TLS.
func (w *steps) settings() *tls.Config { return w.s.secured.settings() }

// begin finds out at which step a node starts that has certificates of its cluster.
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
		w.s.secured.ready.Store(true) // nobody is kept out yet
	}
	w.step.Store(int32(w.progress.Step))
	return nil
}

// encryptionAt is how the transport encrypts at a step.
func encryptionAt(step pb.Encryption, conf *tls.Config) transport.Encryption {
	if step == plain {
		return transport.Encryption{}
	}
	return transport.Encryption{TLS: conf, AcceptPlain: step != required, DialPlain: step == accepted}
}

// switchTransport has Raft's connections made as at a step.
func (w *steps) switchTransport(step pb.Encryption) error {
	t, ok := w.s.id.transport.(transport.Switchable)
	if !ok {
		return w.Changeable()
	}
	return t.SetEncryption(encryptionAt(step, w.s.tls))
}

// transportName is what others are told that this node uses.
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
	return nil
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

// peerNode says which node sent r, as its certificate proves.
func (w *steps) peerNode(r *http.Request) (id string, ok bool) {
	if r.TLS == nil || w.now() == plain {
		return "", false
	}
	return w.s.peerNode(r)
}

// dialWith returns how other nodes are reached over HTTP; d is for plain text.
func (w *steps) dialWith(d *net.Dialer) func(ctx context.Context, network, addr string) (net.Conn, error) {
	return func(ctx context.Context, network, addr string) (net.Conn, error) {
		if w.now() >= sent {
			if h := w.s.secured.https.Load(); h != nil { // else it has no certificate yet
				return h.dial(ctx, network, addr)
			}
		}
		return d.DialContext(ctx, network, addr)
	}
}

// client is for what nodes ask each other.
func (w *steps) client() *http.Client {
	return membership.NewHTTP(w.dialWith(&net.Dialer{}))
}

// securityFolder is where the node has its certificates. One in memory has them in a folder that
// goes when it ends.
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

// unlock gives up the folder of a node in memory.
func (w *steps) unlock() error {
	if w.lock == nil {
		return nil
	}
	return w.lock.Close()
}

// close ends what runs for the certificates.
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

// keep renews the certificates, fetches the authority's key and records those of members, from now on.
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

// serve has requests served as is right at the present step.
func (w *steps) serve() {
	if w.inPlain == nil {
		return // not published yet
	}
	if w.now() == plain {
		w.s.gate.serve(w.inPlain)
		return
	}
	w.s.gate.serve(w.insistOnTLS(w.s.securedHandler(w.inPlain, w.checker)))
}

// followEvery is how often a node looks whether the cluster has taken a step.
const followEvery = 250 * time.Millisecond

// failingFor is how long a step may fail before that is logged.
const failingFor = 5 * time.Second

// follow carries out the steps that the cluster takes, and takes them where this node leads,
// until ctx ends.
func (w *steps) follow(ctx context.Context) {
	tick := time.NewTicker(followEvery)
	defer tick.Stop()
	var failing time.Time // since when
	said := ""            // so that it is said once
	for {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
		// Until it has caught up, a node sees steps that were taken long ago.
		if !w.s.node.CaughtUp() {
			continue
		}
		err := w.once(ctx, w.s.node.Encryption())
		switch {
		case err == nil:
			failing, said = time.Time{}, ""
		case failing.IsZero(): // others may be a moment behind
			failing = time.Now()
		case time.Since(failing) > failingFor && err.Error() != said && ctx.Err() == nil:
			said = err.Error()
			w.s.log.Warn("this node does not follow the cluster's encryption yet, trying again", "error", err)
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
		if err := w.carryOut(ctx, to); err != nil {
			return fmt.Errorf("step %s: %w", httpapi.EncryptionSteps[to.Step], err)
		}
		w.s.log.Info("this node has followed the cluster's encryption", "step", httpapi.EncryptionSteps[to.Step])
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

// plainGrace is how long requests in plain text may take that had come before it was refused.
const plainGrace = 2 * time.Second

// carryOut has this node do as the cluster has decided, and says so. It can be repeated.
func (w *steps) carryOut(ctx context.Context, to fsm.Encryption) error {
	if to.Step == accepted && to.Goal == plain && w.now() == plain {
		to.Step = plain // it is on its way back, and who signs may be gone
	}
	// On the way back the certificates stay, whose authority may have been replaced since.
	if to.Step == accepted && (w.now() == plain || w.now() == accepted && !w.s.secured.folder.Trusts(to.Authority)) {
		leader, _ := w.s.node.Leader()
		if err := w.haveCertificate(ctx, to, leader.HTTPAddr); err != nil {
			return err
		}
	}
	enforce := w.progress.Enforce || to.Step == required && w.now() != required
	if err := w.change(to); err != nil {
		return err
	}
	if to.Step >= sent {
		w.keep()
		if to.Goal >= sent { // else it may be lost, and nobody needs it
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
		w.door.closePlain()
	}
	w.progress = authority.Progress{Step: to.Step, Change: to.Changes, Enforce: enforce && to.Step == required}
	if to.Step != plain {
		if err := w.s.secured.folder.SetProgress(w.progress); err != nil {
			return err
		}
	}
	w.s.node.NoteEncryption(to.Changes, w.transportName())
	w.tellLeader(ctx)
	return nil
}

// tellLeader saves the time until the leader would learn it anyway.
func (w *steps) tellLeader(ctx context.Context) {
	leader, known := w.s.node.Leader()
	if !known || leader.ID == w.s.id.nodeID || leader.HTTPAddr == "" {
		return
	}
	self := w.s.node.Record()
	self.Announce = true
	if err := w.peers.Join(ctx, leader.HTTPAddr, self); err != nil {
		w.s.log.Debug("the leader was not told of a step", "error", err)
	}
}

// change makes and accepts connections as at a step, and no others.
func (w *steps) change(to fsm.Encryption) error {
	if to.Step == w.now() {
		return nil
	}
	if to.Step != plain && (w.s.secured == nil || w.s.secured.https.Load() == nil) {
		return errors.New("this node has no certificate of its cluster's authority: start it with -secure, or with an empty directory, -join and a token")
	}
	if err := w.switchTransport(to.Step); err != nil {
		return err
	}
	w.step.Store(int32(to.Step))
	w.serve()
	if w.reconnect != nil {
		w.reconnect()
	}
	if to.Step != plain {
		return nil
	}
	// Nothing is left that could be mistaken for a secured node's.
	if err := w.close(); err != nil {
		return err
	}
	return w.s.secured.folder.Remove()
}

// haveCertificate gets this node a certificate from the cluster's authority, which may be here.
func (w *steps) haveCertificate(ctx context.Context, to fsm.Encryption, leader string) error {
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
	// A node that ends in the middle begins as one of an open cluster.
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

// askLeader gets a certificate over the open cluster.
func (w *steps) askLeader(ctx context.Context, to fsm.Encryption, leader string) error {
	f := w.s.secured.folder
	request, err := f.Request(w.s.id.inCert(), w.s.secured.hosts)
	if err != nil {
		return err
	}
	var answer authority.Answer
	if err := w.peers.Call(ctx, membership.AskTimeout, http.MethodPost, leader, authority.CertificatePath, request, &answer); err != nil {
		return fmt.Errorf("ask the leader for a certificate: %w", err)
	}
	if err := f.Accept(answer); err != nil {
		return err
	}
	if !f.Trusts(to.Authority) {
		return errors.New("the leader has signed with another authority than the cluster's")
	}
	return nil
}

// useCertificate begins to use the files anew.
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

// lead takes the next step once all members have carried out the present one.
func (w *steps) lead(ctx context.Context, at fsm.Encryption) error {
	if at.Changes == 0 && w.now() == required {
		return w.sayFounded(ctx)
	}
	enforced := w.s.node.Access().Enforced()
	next, found := at.Next()
	if atEnd := !found && (enforced || !w.progress.Enforce); atEnd || !w.allDone(at) {
		return nil
	}
	switch {
	case found && next < at.Step && enforced:
		// Passwords and tokens must not be demanded where others can read them.
		if err := w.propose(ctx, command.Enforce(false)); err != nil {
			return err
		}
		w.s.auditOwn("has nobody log in any more")
		return nil
	case found:
		return w.takeStep(ctx, next)
	default:
		if err := w.s.secured.folder.Secure(ctx, w.s.node); err != nil {
			return err
		}
		w.s.auditOwn("made a token of the user root, and has everybody log in")
		w.s.log.Info("the cluster demands credentials now; this file has those of root", "file", w.s.secured.folder.RootToken())
	}
	return nil
}

// sayFounded notes in the state that the cluster has been encrypted from the start.
func (w *steps) sayFounded(ctx context.Context) error {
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

// signs says whether this node has the key of an authority.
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

// allDone says whether all members have carried out the present step.
func (w *steps) allDone(at fsm.Encryption) bool {
	for _, change := range w.s.node.EncryptionChanges() {
		if change != at.Changes {
			return false
		}
	}
	return true
}

// lacksSigner says whether certificates are needed that nobody may be there to sign: the leader
// that made the authority is gone, and nobody else has its key yet.
func (w *steps) lacksSigner(at fsm.Encryption) bool {
	return at.Step == accepted && at.Goal >= accepted && !w.signs(at.Authority) && (at.Goal > accepted || !w.allDone(at))
}

// takeStep proposes a step. The one at which certificates come brings an authority.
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

// join has a node that joins an open cluster in the middle of the steps do as the others do.
func (w *steps) join(ctx context.Context, addrs []string) error {
	return w.peers.Retry(ctx, addrs, func(addr string) error {
		var at api.Encryption
		err := w.peers.Call(ctx, membership.AskTimeout, http.MethodGet, addr, "/encryption", nil, &at)
		switch {
		case errors.As(err, new(*membership.Refusal)):
			return nil // an older release knows no steps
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
			return fmt.Errorf("%s knows no leader", addr)
		}
		to := fsm.Encryption{Step: pb.Encryption(slices.Index(httpapi.EncryptionSteps, at.Step)), Changes: at.Change}
		if err := w.haveCertificate(ctx, to, status.Leader.HTTPAddr); err != nil {
			return err
		}
		if err := w.change(to); err != nil {
			return err
		}
		w.progress = authority.Progress{Step: to.Step, Change: to.Changes}
		return w.s.secured.folder.SetProgress(w.progress)
	})
}
