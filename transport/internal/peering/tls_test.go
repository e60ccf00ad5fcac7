package peering

import (
	"crypto/tls"
	"crypto/x509"
	"strings"
	"testing"
)

func TestConfig(t *testing.T) {
	if c, err := TLSConfig(nil); c != nil || err != nil {
		t.Errorf("plain text became %v, %v", c, err)
	}
	own := []tls.Certificate{{}}
	c, err := TLSConfig(&tls.Config{Certificates: own})
	if err != nil || c.MinVersion != tls.VersionTLS13 {
		t.Errorf("got %+v, %v, want at least TLS 1.3", c, err)
	}
	for want, c := range map[string]*tls.Config{
		"no certificate to present":        {},
		"maximum TLS version is below 1.3": {Certificates: own, MaxVersion: tls.VersionTLS12},
	} {
		if _, err := TLSConfig(c); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want an error with %q", err, want)
		}
	}
}

func TestForPeer(t *testing.T) {
	for address, want := range map[string]string{
		"node0.example:12000": "node0.example",
		"127.0.0.1:12000":     "127.0.0.1",
		"[::1]:12000":         "::1",
		"node0":               "node0",
	} {
		if got := TLSForPeer(&tls.Config{}, address).ServerName; got != want {
			t.Errorf("%s: the certificate must name %q, want %q", address, got, want)
		}
	}
	if got := TLSForPeer(&tls.Config{ServerName: "all"}, "node0:12000").ServerName; got != "all" {
		t.Errorf("the name that was asked for became %q", got)
	}
}

func TestForPeerFollowsTheSettings(t *testing.T) {
	then, now := x509.NewCertPool(), x509.NewCertPool()
	c := &tls.Config{RootCAs: then, ServerName: "all"}
	latest := &tls.Config{RootCAs: now}
	c.GetConfigForClient = func(*tls.ClientHelloInfo) (*tls.Config, error) { return latest, nil }
	if got := TLSForPeer(c, "node0:12000"); got.RootCAs != now || got.ServerName != "all" {
		t.Errorf("got %+v, want the settings of the moment", got)
	}
	latest = &tls.Config{ClientCAs: now} // only for accepting
	if got := TLSForPeer(c, "node0:12000"); got.RootCAs != then {
		t.Errorf("got %+v, want the settings that are for dialing", got)
	}
}

func TestCheckVersion(t *testing.T) {
	if err := CheckTLSVersion(tls.ConnectionState{Version: tls.VersionTLS13}); err != nil {
		t.Error(err)
	}
	if err := CheckTLSVersion(tls.ConnectionState{Version: tls.VersionTLS12}); err == nil {
		t.Error("TLS 1.2 is good enough")
	}
}
