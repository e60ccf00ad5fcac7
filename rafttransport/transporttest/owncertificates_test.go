//go:build long

package transporttest

import "testing"

// The kit waits half a minute for such a transport to reject its certificate.
func TestOwnCertificatesDoNotExcuseAcceptingAny(t *testing.T) {
	t.Parallel()
	own, err := newAuthority("own", "127.0.0.1")
	if err != nil {
		t.Fatal(err)
	}
	checkTLSRules(t, replacing(own.config(own), wrongTLS["tls-client"]), "tls")
}
