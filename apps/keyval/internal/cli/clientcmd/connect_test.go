package clientcmd

import (
	"crypto/tls"
	"encoding/json"
	"errors"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/forkbikash/keyval/apps/keyval/internal/base/cmdline"
	"github.com/forkbikash/keyval/apps/keyval/internal/observe/doctor"
	"github.com/forkbikash/keyval/apps/keyval/internal/security/authority"
	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/client/api/pinned"
)

// nodes serves a status for each host. A nil status never answers.
type nodes map[string]*api.Status

func (n nodes) RoundTrip(r *http.Request) (*http.Response, error) {
	status := n[r.URL.Host]
	if status == nil {
		<-r.Context().Done()
		return nil, r.Context().Err()
	}
	w := httptest.NewRecorder()
	w.Header().Set(api.HeaderNode, r.URL.Host)
	err := json.NewEncoder(w).Encode(status)
	return w.Result(), err
}

func TestTokenRequiresHTTPSToOtherHosts(t *testing.T) {
	for list, want := range map[string]string{
		"node0:11000":                        "https://node0:11000",
		"http://localhost:11000":             "http://localhost:11000",
		"http://node0:11000":                 "",
		"localhost:11000,http://node0:11000": "",
		"http://localhost.example.com:11000": "",
	} {
		s := new(session)
		cmd := &cmdline.Command{Flags: s.connectionSettings()}
		err := errors.Join(cmd.Flag("-endpoints").Set(list), s.useToken(cmd, "secret"))
		if (err != nil) != (want == "") || err == nil && s.endpoints[0] != want {
			t.Errorf("%s: got %v, %v, want %q", list, s.endpoints, err, want)
		}
	}
}

// serveTLS returns the URL of a server with that configuration, or with a test certificate if it is nil.
func serveTLS(t *testing.T, conf *tls.Config) string {
	t.Helper()
	s := httptest.NewUnstartedServer(http.NotFoundHandler())
	s.TLS, s.Config.ErrorLog = conf, slog.NewLogLogger(slog.DiscardHandler, slog.LevelError)
	s.StartTLS()
	t.Cleanup(s.Close)
	return s.URL
}

func TestCertificateOfStartingNodeIsIgnored(t *testing.T) {
	interim, err := authority.InterimTLS()
	if err != nil {
		t.Fatal(err)
	}
	starting, running := serveTLS(t, interim), serveTLS(t, nil)
	shown, err := certificates(t.Context(), unverifiedRoute([]string{starting, running}))
	if err != nil || shown.PeerCertificates[0].Subject.CommonName == pinned.NotReady {
		t.Errorf("got the placeholder or the error %v, want the certificate of the running node", err)
	}
	_, err = new(tls.Dialer).DialContext(t.Context(), "tcp", strings.TrimPrefix(starting, "https://"))
	if state, why := stateAfter(err), doctor.FailureReason(err); state != "starting" || !strings.Contains(why, "still starting") {
		t.Errorf("got the state %q and the reason %q, want both to say that the node is starting", state, why)
	}
	for name, to := range map[string]route{"unverified": unverifiedRoute([]string{starting}), "verified": {endpoints: []string{starting}}} {
		if _, err := certificates(t.Context(), to); err == nil || !strings.Contains(err.Error(), "still starting") {
			t.Errorf("%s: got %v, want an error that says that the node is starting", name, err)
		}
	}
}
