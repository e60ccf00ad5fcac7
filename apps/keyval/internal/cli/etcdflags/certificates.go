package etcdflags

import (
	"crypto/tls"
	"strings"

	"github.com/forkbikash/keyval/apps/keyval/internal/base/address"
	"github.com/forkbikash/keyval/apps/keyval/internal/security/certs"
	"github.com/forkbikash/keyval/apps/keyval/internal/server"
)

// certificates describes the TLS setup of both ports.
type certificates struct {
	forClients, forPeers   bool // the port uses TLS
	autoClients, autoPeers bool // with certificates that cannot be verified
	ignoreNames            bool // a client certificate is no login
	minVersion             uint16
}

// certificateFlags have the same meaning in etcd and keyval.
var certificateFlags = []preset{
	{flag: "http-cert", from: "cert-file"},
	{flag: "http-key", from: "key-file"},
	{flag: "http-ca", from: "trusted-ca-file"},
	{flag: "raft-cert", from: "peer-cert-file"},
	{flag: "raft-key", from: "peer-key-file"},
	{flag: "raft-ca", from: "peer-trusted-ca-file"},
}

func (g *given) certificates(a addresses) (c certificates, err error) {
	if c.forClients = a.clients[0].https; c.forClients {
		if err := g.clientCertificates(&c); err != nil {
			return c, err
		}
	}
	for _, p := range a.plain {
		if g.has("trusted-ca-file") && !address.IsLoopback(p.addr) {
			return c, g.invalid("listen-client-urls", "http://%s would admit other machines without the certificate that --trusted-ca-file requires: use https:// there, or a loopback address", p.addr)
		}
	}
	if c.forPeers = a.peer.https; !c.forPeers {
		return c, nil
	}
	files := g.has("peer-cert-file") && g.has("peer-key-file")
	switch {
	case g.on("peer-auto-tls") && !g.has("peer-cert-file") && !g.has("peer-key-file"):
		if c.autoPeers = true; g.has("peer-trusted-ca-file") {
			return c, g.invalid("peer-auto-tls", "it would admit members without the certificate that --peer-trusted-ca-file requires: give --peer-cert-file and --peer-key-file instead")
		}
	case !files:
		return c, g.invalid("listen-peer-urls", "https:// needs a certificate: give --peer-cert-file, --peer-key-file and --peer-trusted-ca-file, or --peer-auto-tls")
	case !g.has("peer-trusted-ca-file"):
		return c, g.invalid("peer-cert-file", "name the authority that issued the nodes' certificates with --peer-trusted-ca-file")
	}
	return c, nil
}

func (g *given) clientCertificates(c *certificates) error {
	switch {
	case g.on("auto-tls") && !g.has("cert-file") && !g.has("key-file"):
		if c.autoClients = true; g.has("trusted-ca-file") {
			return g.invalid("auto-tls", "it would admit clients without the certificate that --trusted-ca-file requires: give --cert-file and --key-file instead")
		}
	case !g.has("cert-file") || !g.has("key-file"):
		return g.invalid("listen-client-urls", "https:// needs a certificate: give --cert-file and --key-file, or --auto-tls")
	case g.on("client-cert-auth") && !g.has("trusted-ca-file"):
		return g.invalid("client-cert-auth", "name the authority that issued the clients' certificates with --trusted-ca-file")
	}
	c.ignoreNames = g.has("trusted-ca-file") && !g.on("client-cert-auth")
	if _, err := certs.ParseSuites(g.text["cipher-suites"]); err != nil {
		return g.invalid("cipher-suites", "%w", err)
	}
	switch g.get("tls-min-version", "TLS1.2") {
	case "TLS1.2":
	case "TLS1.3":
		c.minVersion = tls.VersionTLS13
	default:
		return g.invalid("tls-min-version", "use TLS1.2 or TLS1.3")
	}
	return nil
}

// ignore reports whether a flag is a TLS option for a port that does not use TLS.
func (c certificates) ignore(name string) bool {
	switch name {
	case "cert-file", "key-file", "trusted-ca-file", "client-cert-auth", "auto-tls", "cipher-suites", "tls-min-version":
		return !c.forClients
	}
	return !c.forPeers && strings.HasPrefix(name, "peer-")
}

// encrypt applies the TLS settings that keyval has no flags for.
func (c certificates) encrypt(cfg *server.Config, suites string) {
	switch {
	case c.autoClients:
		cfg.HTTPS = server.HTTPS{Auto: true, MinVersion: c.minVersion, CipherSuites: suites}
	case c.forClients:
		cfg.HTTPS.SharedAuthority, cfg.HTTPS.MinVersion, cfg.HTTPS.CipherSuites = true, c.minVersion, suites
		cfg.HTTPS.IgnoreNames = c.ignoreNames
	}
	if c.autoPeers {
		cfg.Certs = server.Certs{Auto: true}
	}
}

// splitList splits a comma-separated list.
func splitList(text string) []string { return strings.Split(strings.ReplaceAll(text, " ", ""), ",") }
