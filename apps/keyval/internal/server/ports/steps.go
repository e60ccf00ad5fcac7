package ports

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/apps/keyval/internal/base/shellword"
	"github.com/forkbikash/keyval/apps/keyval/internal/disk/datadir"
	"github.com/forkbikash/keyval/apps/keyval/internal/security/authority"
	"github.com/forkbikash/keyval/apps/keyval/internal/server/membership"
	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/core/command"
	pb "github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/httpapi"
	"github.com/forkbikash/keyval/core/tick"
	"github.com/forkbikash/keyval/rafttransport"
)

// steps moves a running node from plaintext to the cluster's CA and back, as the cluster decides.
type steps struct {
	*clusterCA
	listener  *modeListener
	transport rafttransport.Transport

	// Set before the transport is opened.
	unusable       error // why it must not be switched to TLS
	anonymousPeers bool  // it encrypts, but asks peers for no certificate

	// These fields belong to the goroutine that starts the node, and later to follow.
	progress   authority.Progress
	fresh      *authority.Authority // created here, and not in use yet
	returning  bool                 // as in state
	endRenewal func()               // nil unless renewal is running
}

// restore continues at the step that the node's folder records.
func (s *steps) restore() (err error) {
	if err := s.openFolder(); err != nil {
		return err
	}
	if s.progress, err = s.folder.Progress(); err != nil {
		return err
	}
	if s.id.Stateful || s.id.Member { // a crash or an older release may have left the folder provisional
		if err := s.folder.Confirm(); err != nil {
			return err
		}
	}
	s.hasState = s.id.Stateful
	s.ready.Store(s.progress.Step != required) // authentication is not required before that
	s.current.Store(int32(s.progress.Step))
	return s.folder.Repair()
}

// checkNeverSecured refuses to start in plaintext if the node has used TLS, and has only lost the CA
// certificate by which it would know.
func (s *steps) checkNeverSecured() error {
	if !s.id.Stateful || s.id.Dir == "" || !s.followsCluster() {
		return nil
	}
	f := authority.Folder(datadir.SecurityDir(s.id.Dir))
	cert, _ := f.Certificate() // what cannot be read proves nothing
	if p, _ := f.Progress(); cert == nil || p.Step < sent || f.Exists() {
		return nil
	}
	return fmt.Errorf("this node belongs to a secured cluster, but %s is missing: copy it from another member or from a client, or run keyval rejoin %s", f.CA(), shellword.Quote(s.id.Dir))
}

// usesCAKey is the key in the stable store that says whether the node uses the cluster's CA. Unlike
// the progress file, it outlasts the loss of the security folder.
const usesCAKey = "UsesClusterCA"

func usesCA(store raft.StableStore) bool {
	uses, _ := store.GetUint64([]byte(usesCAKey)) // a missing key may be an error
	return uses != 0
}

// noteStep updates usesCAKey.
func (s *steps) noteStep(to pb.Encryption) error {
	uses := to >= sent
	if uses == usesCA(s.id.Store) {
		return nil
	}
	var value uint64
	if uses {
		value = 1
	}
	if err := s.id.Store.SetUint64([]byte(usesCAKey), value); err != nil {
		return fmt.Errorf("record whether this node is secured: %w", err)
	}
	return nil
}

// startRenewal starts renewing certificates, fetching the CA key and recording the members' keys.
func (s *steps) startRenewal() {
	if s.endRenewal != nil {
		return
	}
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() { s.renewLoop(ctx) })
	running.Go(func() { s.watchToken(ctx) })
	running.Go(func() { s.bindKeys(ctx) })
	s.endRenewal = func() {
		cancel()
		running.Wait()
	}
}

func (s *steps) stopRenewal() {
	if s.endRenewal != nil {
		s.endRenewal()
		s.endRenewal = nil
	}
}

// followEvery is how often a node checks whether the cluster has taken a step.
const followEvery = 250 * time.Millisecond

// failingFor is how long a step may keep failing before the error is logged.
const failingFor = 5 * time.Second

// follow applies the cluster's steps until ctx is done. On the leader it also proposes them.
func (s *steps) follow(ctx context.Context) {
	var failing time.Time // when the failures began
	reported := ""        // the last error logged, to avoid repeating it
	for tick.Wait(ctx, followEvery) {
		// Until it has caught up, a node sees steps that were taken long ago.
		if !s.node.CaughtUp() {
			continue
		}
		err := s.advance(ctx, s.observe())
		switch {
		case err == nil:
			failing, reported = time.Time{}, ""
		case failing.IsZero(): // other nodes may be slightly behind
			failing = time.Now()
		case time.Since(failing) > failingFor && err.Error() != reported && ctx.Err() == nil:
			reported = err.Error()
			s.log.Warn("cannot apply the cluster's encryption step yet, retrying", "error", err)
		}
	}
}

// observe returns the current state.
func (s *steps) observe() state {
	c := s.node.State().Encryption()
	now := state{step: s.step(), done: s.progress, leads: s.leads(), cluster: c, allDone: true, enforced: s.node.Access().Enforced()}
	for _, change := range s.node.EncryptionChanges() {
		now.allDone = now.allDone && change == c.Changes
	}
	s.returning = now.step >= sent || s.returning && !now.allDone
	now.returning = s.returning
	if c.Step != accepted { // no other step depends on the files
		return now
	}
	now.signs = s.fresh != nil && s.fresh.Fingerprint() == c.Authority
	if s.folder != "" {
		own, err := s.folder.Authority()
		now.signs = now.signs || err == nil && own != nil && own.Fingerprint() == c.Authority
		now.trusts = s.folder.Trusts(c.Authority)
	}
	return now
}

// advance takes the next action for the state now.
func (s *steps) advance(ctx context.Context, now state) (err error) {
	switch a := next(now); a.verb {
	case applyStep:
		name := httpapi.EncryptionSteps[now.cluster.Step]
		if err := s.apply(ctx, a, now.cluster.Authority); err != nil {
			return fmt.Errorf("step %s: %w", name, err)
		}
		s.log.Info("applied the cluster's encryption step", "step", name)
	case clearEnforce:
		now.done.Enforce = false
		return s.complete(now.done)
	case createCA:
		if s.fresh, err = authority.New(); err != nil {
			return err
		}
		return s.propose(ctx, command.EncryptionStep(accepted, s.fresh.Fingerprint()))
	case proposeStep:
		return s.propose(ctx, command.EncryptionStep(a.to.Step, ""))
	case recordInitial:
		own, err := s.folder.Authority()
		if err != nil || own == nil {
			return err
		}
		return s.propose(ctx, command.EncryptionStep(required, own.Fingerprint()))
	case disableAuth:
		if err := s.propose(ctx, command.Enforce(false)); err != nil {
			return err
		}
		s.auditOwn("disabled authentication")
	case enableAuth:
		if err := s.folder.Secure(ctx, s.node); err != nil {
			return err
		}
		s.auditOwn("created a token for the user root and enabled authentication")
		s.log.Info("authentication is enabled; the credentials of root are in this file", "file", s.folder.RootToken())
	}
	return nil
}

// plainGrace is how long in-flight plaintext requests may run after TLS becomes required.
const plainGrace = 2 * time.Second

// apply brings this node to a step and reports that to the leader. It is idempotent.
func (s *steps) apply(ctx context.Context, a action, fingerprint string) error {
	if a.getCertificate {
		leader, _ := s.node.Leader()
		if err := s.getCertificate(ctx, fingerprint, leader.HTTPAddr); err != nil {
			return err
		}
	}
	to := a.to
	if err := s.change(to.Step); err != nil {
		return err
	}
	if to.Step == accepted {
		if err := s.folder.DropForeignKey(); err != nil {
			return err
		}
	}
	if to.Step >= sent {
		s.startRenewal()
	}
	if a.fetchKey {
		if err := s.fetchKey(ctx); err != nil {
			return err
		}
	}
	switch to.Step {
	case required:
		select {
		case <-time.After(plainGrace):
		case <-ctx.Done():
			return ctx.Err()
		}
		s.listener.closePlain()
	case plain:
		s.stopRenewal()
		if err := s.removeCertificates(); err != nil {
			return err
		}
	}
	if err := s.complete(to); err != nil {
		return err
	}
	s.node.NoteEncryption(to.Change, s.transportName(to.Step))
	s.notifyLeader(ctx)
	return nil
}

// complete records p. The step counts as done only once that is on disk, so a failure is retried.
func (s *steps) complete(p authority.Progress) error {
	if p.Step != plain {
		if err := s.folder.SetProgress(p); err != nil {
			return err
		}
	}
	if err := s.noteStep(p.Step); err != nil {
		return err
	}
	s.progress = p
	return nil
}

// notifyLeader reports this node's progress now, so that the leader learns of it sooner.
func (s *steps) notifyLeader(ctx context.Context) {
	leader, known := s.node.Leader()
	if !known || leader.ID == s.id.ID || leader.HTTPAddr == "" {
		return
	}
	self := s.node.Record()
	self.Announce = true
	if err := s.cfg.Peers.Join(ctx, leader.HTTPAddr, self); err != nil {
		s.log.Debug("cannot report the encryption step to the leader", "error", err)
	}
}

// change makes the node dial and accept only the connections that the step allows.
func (s *steps) change(to pb.Encryption) error {
	if to == s.step() {
		return nil
	}
	if to != plain && s.https() == nil {
		return errors.New("this node has no certificate from the cluster's CA: start it with -secure, or stop it and run keyval rejoin -join-token-file FILE DIR")
	}
	if err := s.switchTransport(to); err != nil {
		return err
	}
	s.current.Store(int32(to))
	if to == required {
		s.logEncrypted()
	}
	if s.api.Reconnect != nil {
		s.api.Reconnect()
	}
	return nil
}

// getCertificate obtains a certificate from the cluster's CA, which may be on this node. An empty
// fingerprint matches any CA.
func (s *steps) getCertificate(ctx context.Context, fingerprint, leader string) error {
	if err := s.Changeable(); err != nil {
		return err
	}
	if err := s.openFolder(); err != nil {
		return err
	}
	s.ready.Store(true)
	f, self := s.folder, s.id.Node
	// If the node crashes midway, it restarts as a member of an unsecured cluster.
	if err := f.SetProgress(authority.Progress{Step: accepted, Change: s.progress.Change}); err != nil {
		return err
	}
	if s.fresh != nil && s.fresh.Fingerprint() == fingerprint {
		if err := f.Keep(s.fresh); err != nil {
			return err
		}
	}
	if err := f.DropForeignKey(); err != nil {
		return err
	}
	own, err := f.Authority()
	switch {
	case err != nil:
		return err
	case own != nil && own.Fingerprint() == fingerprint:
		err = f.Issue(own, self, s.cfg.Hosts)
	default:
		err = s.askLeader(ctx, fingerprint, leader)
	}
	if err != nil {
		return err
	}
	if err := s.load(); err != nil || !s.inUse() {
		return err
	}
	return s.switchTransport(s.step())
}

// askLeader requests a certificate while the cluster is still unsecured.
func (s *steps) askLeader(ctx context.Context, fingerprint, leader string) error {
	f := s.folder
	request, err := f.Request(s.id.Node, s.cfg.Hosts)
	if err != nil {
		return err
	}
	var answer authority.Answer
	if err := s.cfg.Peers.Call(ctx, membership.RequestTimeout, http.MethodPost, leader, authority.CertificatePath, request, &answer); err != nil {
		return fmt.Errorf("ask the leader for a certificate: %w", err)
	}
	if err := f.Accept(answer); err != nil {
		return err
	}
	if !f.Trusts(fingerprint) {
		return errors.New("the leader signed the certificate with a CA other than the cluster's")
	}
	return nil
}

func (c *clusterCA) propose(ctx context.Context, cmd *pb.Command) error {
	r, err := c.node.Propose(ctx, cmd)
	return errors.Join(err, r.Err)
}

// join brings a node that joins during a transition to the step that the cluster is at.
func (s *steps) join(ctx context.Context) error {
	return s.cfg.Peers.Retry(ctx, s.cfg.JoinAddrs, func(addr string) error {
		var at api.Encryption
		err := s.cfg.Peers.Call(ctx, membership.RequestTimeout, http.MethodGet, addr, "/encryption", nil, &at)
		switch {
		case errors.As(err, new(*membership.Refusal)):
			return nil // the join itself reports a refusal
		case err != nil:
			return err
		case at.Step != api.EncryptionAccept && at.Step != api.EncryptionSend:
			return nil
		}
		status, err := s.cfg.Peers.Status(ctx, addr)
		if err != nil {
			return err
		}
		if status.Leader == nil {
			return fmt.Errorf("%s has no leader", addr)
		}
		to := authority.Progress{Step: pb.Encryption(slices.Index(httpapi.EncryptionSteps, at.Step)), Change: at.Change}
		if err := s.getCertificate(ctx, "", status.Leader.HTTPAddr); err != nil {
			return err
		}
		if err := s.change(to.Step); err != nil {
			return err
		}
		return s.complete(to)
	})
}
