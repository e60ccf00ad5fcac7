package server

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gofrs/flock"

	"github.com/forkbikash/keyval/apps/keyval/authority"
	"github.com/forkbikash/keyval/apps/keyval/datadir"
	"github.com/forkbikash/keyval/apps/keyval/membership"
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
