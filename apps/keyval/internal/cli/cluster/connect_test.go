package cluster

import (
	"crypto/tls"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/forkbikash/keyval/apps/keyval/internal/cli/session"
	"github.com/forkbikash/keyval/apps/keyval/internal/observe/doctor"
	"github.com/forkbikash/keyval/apps/keyval/internal/security/authority"
	"github.com/forkbikash/keyval/client/api/pinned"
)

func TestCertificateOfStartingNodeIsIgnored(t *testing.T) {
	interim, err := authority.InterimTLS()
	if err != nil {
		t.Fatal(err)
	}
	serve := func(conf *tls.Config) string {
		s := httptest.NewUnstartedServer(http.NotFoundHandler())
		s.TLS, s.Config.ErrorLog = conf, slog.NewLogLogger(slog.DiscardHandler, slog.LevelError)
		s.StartTLS()
		t.Cleanup(s.Close)
		return s.URL
	}
	starting, running := serve(interim), serve(nil)
	shown, err := session.Certificates(t.Context(), session.UnverifiedRoute([]string{starting, running}))
	if err != nil || shown.PeerCertificates[0].Subject.CommonName == pinned.NotReady {
		t.Errorf("got the placeholder or the error %v, want the certificate of the running node", err)
	}
	_, err = new(tls.Dialer).DialContext(t.Context(), "tcp", strings.TrimPrefix(starting, "https://"))
	if state, why := stateAfter(err), doctor.FailureReason(err); state != "starting" || !strings.Contains(why, "still starting") {
		t.Errorf("got the state %q and the reason %q, want both to say that the node is starting", state, why)
	}
	for name, to := range map[string]session.Route{"unverified": session.UnverifiedRoute([]string{starting}), "verified": {Endpoints: []string{starting}}} {
		if _, err := session.Certificates(t.Context(), to); err == nil || !strings.Contains(err.Error(), "still starting") {
			t.Errorf("%s: got %v, want an error that says that the node is starting", name, err)
		}
	}
}
