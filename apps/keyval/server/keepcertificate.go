package server

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/authority"
	"github.com/forkbikash/keyval/apps/keyval/membership"
	"github.com/forkbikash/keyval/transport/nodecert"
)

const (
	// renewEvery is how often a node looks whether it needs another certificate.
	renewEvery = 10 * time.Second
	// fetchEvery is the same for one that has joined lately, or does not have the authority's key.
	fetchEvery = time.Second
)

// keepCertificate renews this node's certificate in time, and fetches the authority's key once it
// votes, until ctx ends.
func (s *server) keepCertificate(ctx context.Context, peers *membership.Client) {
	if s.secured == nil {
		return
	}
	failed := "" // what was said last, so that it is said once
	for {
		wait := renewEvery
		if own, err := s.secured.folder.Authority(); own == nil && err == nil || s.secured.hasJoinCertificate() {
			wait = fetchEvery
		}
		select {
		case <-time.After(wait):
		case <-ctx.Done():
			return
		}
		err := errors.Join(s.fetchKey(ctx, peers), s.renew(ctx, peers))
		if err != nil && ctx.Err() == nil && err.Error() != failed {
			s.log.Warn("the certificates of this node are not as they should be, trying again", "error", err)
		}
		failed = ""
		if err != nil {
			failed = err.Error()
		}
	}
}

// fetchKey gets the authority's key from another voter.
func (s *server) fetchKey(ctx context.Context, peers *membership.Client) error {
	own, err := s.secured.folder.Authority()
	if _, voter := s.isMember(s.id.inCert()); err != nil || own != nil || !voter {
		return err
	}
	var key authority.Key
	if err := s.askMembers(ctx, peers, authority.KeyPath, struct{}{}, &key); err != nil {
		if errors.Is(err, errNobodyToAsk) {
			return fmt.Errorf("the key of the cluster's authority is lost, without which no node can join and none can renew its certificate: restore ca.key in %s from a copy", s.secured.folder)
		}
		return fmt.Errorf("fetch the key of the cluster's authority: %w", err)
	}
	s.secured.changing.Lock()
	defer s.secured.changing.Unlock()
	if own, err := s.secured.folder.Authority(); err != nil || own != nil {
		return err // another took over meanwhile
	}
	return s.secured.folder.KeepKey(key)
}

// hasJoinCertificate reports whether the node's certificate was issued before it was a member.
func (c *secured) hasJoinCertificate() bool {
	cert, err := c.folder.Certificate()
	return err == nil && cert != nil && authority.OriginOf(cert) != authority.Origin{}
}

// replaceJoinCertificate gives a node that has just joined the certificate of a member.
func (s *server) replaceJoinCertificate(ctx context.Context, peers *membership.Client) {
	if s.secured == nil || !s.secured.hasJoinCertificate() {
		return
	}
	if err := s.renew(ctx, peers); err != nil {
		s.log.Debug("the certificate of the join was not replaced yet", "error", err) // keepCertificate does
	}
}

// renew replaces a certificate that will not do for long, and has both ports use the new one.
func (s *server) renew(ctx context.Context, peers *membership.Client) error {
	s.secured.renewing.Lock()
	defer s.secured.renewing.Unlock()
	f, self := s.secured.folder, s.id.inCert()
	needed, signed, err := s.signOwn(self)
	if !needed || err != nil {
		return err
	}
	if !signed {
		request, err := f.Request(self, s.secured.hosts)
		if err != nil {
			return err
		}
		var answer authority.Answer
		if err := s.askMembers(ctx, peers, authority.CertificatePath, request, &answer); err != nil {
			return fmt.Errorf("renew the certificate: %w", err)
		}
		s.secured.changing.Lock()
		err = f.Accept(answer)
		s.secured.changing.Unlock()
		if err != nil {
			return err
		}
	}
	return s.useFiles(ctx)
}

// signOwn reports whether this node needs another certificate, and whether it has signed one itself.
func (s *server) signOwn(self nodecert.Node) (needed, signed bool, err error) {
	s.secured.changing.Lock()
	defer s.secured.changing.Unlock()
	f := s.secured.folder
	need, err := f.Need(self, s.secured.hosts)
	forJoin, joined := s.secured.hasJoinCertificate(), s.hasJoined(self)
	if err != nil || need == authority.NeedsNone && (!forJoin || !joined) {
		return false, false, err
	}
	own, err := f.Authority()
	if err != nil || own == nil {
		return true, false, err
	}
	return true, true, f.IssueFor(own, self, authority.Origin{Key: forJoin && !joined}, s.secured.hosts)
}

// useFiles returns when both ports use the files of the folder. The stream to the leader is replaced,
// since it would end with the certificate that opened it.
func (s *server) useFiles(ctx context.Context) error {
	now := s.secured.using.Load()
	err := errors.Join(now.raft.Refresh(ctx), now.web.Refresh(ctx))
	if h := s.api.Load(); h != nil {
		h.Reconnect()
	}
	return err
}

var errNobodyToAsk = errors.New("there is no other member to ask")

// askMembers asks one member after the other until one answers.
func (s *server) askMembers(ctx context.Context, peers *membership.Client, path string, in, out any) error {
	err := errNobodyToAsk
	for _, addr := range peers.Resolve(ctx, append(s.node.PeerHTTPAddrs(), s.joinAddrs()...)) {
		if err = peers.Call(ctx, membership.AskTimeout, http.MethodPost, addr, path, in, out); err == nil {
			return nil
		}
	}
	return err
}
