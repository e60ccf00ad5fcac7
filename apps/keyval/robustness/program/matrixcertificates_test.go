//go:build long

package program_test

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net/http"
	"path/filepath"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/internal/security/certs"
)

// These rows end the certificates that an operator provides. Each member checks them by itself, so one
// that lags is no exception.

// peerStreams are the connections that a node keeps open to the peer port.
var peerStreams = []stream{
	{name: "connection to Raft's port", needs: canRaft, run: idleRaft},
	{name: "tunnel", needs: canRaft, run: func(ctx context.Context, v *visitor, opened func()) error {
		conn, err := v.openTunnel(ctx)
		if err != nil {
			return err
		}
		opened()
		_, err = io.Copy(io.Discard, conn)
		return networkVerdict(errors.Join(err, io.EOF))
	}},
}

// certificatesFrom returns the certificate of a's user and that of a node, and when both have expired.
func (a *account) certificatesFrom(ca authority, valid time.Duration) (client, peer *credential, expired time.Time) {
	m := a.m
	maker, err := certs.OpenAuthority(string(ca))
	m.require(err)
	dir := m.t.TempDir()
	load := func(c *credential, issue func(cert, key string) (time.Time, error)) *credential {
		cert, key := filepath.Join(dir, c.name+".crt"), filepath.Join(dir, c.name+".key")
		expired, err = issue(cert, key)
		m.require(err)
		pair, err := tls.LoadX509KeyPair(cert, key)
		m.require(err)
		c.sessions, c.certificate = nil, func() (*tls.Certificate, error) { return &pair, nil }
		return c
	}
	client = load(m.newCredential("client certificate", userAbilities|canEtcd), func(cert, key string) (time.Time, error) {
		return maker.IssueClient(cert, key, valid, a.name)
	})
	client.prefix, client.ofClient = a.name+"/", true
	peer = load(m.newCredential("certificate of a peer", canRaft), func(cert, key string) (time.Time, error) {
		return maker.Issue(cert, key, valid, "127.0.0.1")
	})
	peer.node.ID = "peer"
	return client, peer, expired
}

// openWithCertificates opens all connections that the certificates allow, at every member.
func (m *matrix) openWithCertificates(client, peer *credential) (clients, peers trials, err error) {
	at := m.leaderAndFollower()
	at["lagging member"] = m.linked
	clients = m.newTrials([]holding{{credential: client, loss: ends}}, at)
	peers = m.newTrials([]holding{{credential: peer, loss: ends}}, at)
	return clients, peers, errors.Join(clients.each((*trial).before), peers.each((*trial).openPeerStreams))
}

func (tr *trial) openPeerStreams() error {
	ctx, cancel := context.WithCancel(context.Background())
	closeKept := tr.close
	tr.close = func() {
		cancel()
		closeKept()
	}
	var errs []error
	for _, s := range peerStreams {
		errs = append(errs, labeled(s.name, expect(true, nil, func(waiting context.Context) error { return tr.keepOpen(waiting, s.start(ctx, tr.kept)) })))
	}
	return errors.Join(errs...)
}

// checkCertificatesEnd calls end, which returns once the members refuse new connections.
func (m *matrix) checkCertificatesEnd(clients, peers trials, end func()) {
	m.whileLagging(func() {
		end()
		m.check(append(clients, peers...).each((*trial).streamsEnd))
		m.check(clients.each((*trial).afterwards))
	})
}

func (m *matrix) tryCertificateExpiry(ca authority) {
	a := m.newAccount(0)
	for valid := 3 * time.Second; ; valid *= 2 {
		m.awaitFresh()
		client, peer, expired := a.certificatesFrom(ca, valid)
		clients, peers, err := m.openWithCertificates(client, peer)
		defer append(clients, peers...).close()
		if time.Until(expired) < time.Second { // too slow to use them in time; certificates have whole seconds
			continue
		}
		m.require(err)
		m.checkCertificatesEnd(clients, peers, func() { time.Sleep(time.Until(expired)) })
		return
	}
}

// tryAuthorityRemoved trusts a second CA beside ca, and then removes it.
func (m *matrix) tryAuthorityRemoved(ca authority) {
	a, second := m.newAccount(0), newAuthority(m.t)
	client, peer, _ := a.certificatesFrom(second, time.Hour)
	trust := func(all string, accepted bool) {
		for _, n := range m.voters {
			n.give("ca.crt", all)
		}
		await(m.t, "the members to load the CAs", func() error {
			return m.eachRunning(func(n *node) error {
				ctx, cancel := context.WithTimeout(m.t.Context(), patience)
				defer cancel()
				asClient, asPeer := m.visit(client, n), m.visit(peer, n)
				defer asClient.close()
				defer asPeer.close()
				_, atPeerPort := asPeer.dialRaft(ctx)
				for _, err := range []error{atPeerPort, asClient.call(ctx, asClient.http1, http.MethodGet, "/healthz", nil, nil, nil)} {
					if (err == nil) != accepted {
						return errors.Join(err, errors.New("the previous ones are in use"))
					}
				}
				return nil
			})
		})
	}
	trust(ca.cert(m.t)+second.cert(m.t), true)
	m.awaitApplied()
	clients, peers, err := m.openWithCertificates(client, peer)
	defer append(clients, peers...).close()
	m.require(err)
	m.checkCertificatesEnd(clients, peers, func() { trust(ca.cert(m.t), false) })
}

// tryMemberExpiry checks the open connections of a certificate from the cluster's own CA.
func (m *matrix) tryMemberExpiry() {
	at := m.leaderAndFollower()
	c := m.copyOf(m.third(at))
	for valid := 3 * time.Second; ; valid *= 2 {
		expired := time.Now().Add(valid)
		held := holding{credential: c.signed("expiring certificate", voterAbilities, c.node, c.key(), valid), lost: everything &^ canRenew}
		all := m.newTrials([]holding{held}, at)
		defer all.close()
		err := all.each((*trial).openStreams)
		if time.Until(expired) < time.Second {
			continue
		}
		m.require(err)
		time.Sleep(time.Until(expired))
		m.check(all.each((*trial).streamsEnd))
		return
	}
}
