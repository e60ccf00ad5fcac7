package cluster

import (
	"bufio"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/internal/cli/session"
	"github.com/forkbikash/keyval/client"
	"github.com/forkbikash/keyval/client/api"
)

func TestSecureWarnsOnlyOfChanges(t *testing.T) {
	for _, tt := range []struct {
		step         string
		off, prepare bool
		want         string
	}{
		{api.EncryptionOff, false, false, "requires TLS and a login"},
		{api.EncryptionSend, false, false, "requires TLS and a login"},
		{api.EncryptionRequire, false, false, ""},
		{api.EncryptionOff, false, true, ""},
		{api.EncryptionRequire, true, true, "turns off authentication"},
		{api.EncryptionSend, true, true, ""},
		{api.EncryptionRequire, true, false, "turns off TLS"},
		{api.EncryptionRequire, true, false, "remove -secure and KEYVAL_SECURE"},
		{api.EncryptionAccept, true, false, "turns off TLS"},
		{api.EncryptionOff, true, false, ""},
	} {
		if got := secureWarning(tt.step, tt.off, tt.prepare); !strings.Contains(got, tt.want) || (got == "") != (tt.want == "") {
			t.Errorf("%+v: got %q", tt, got)
		}
	}
}

// stoppedMember is a secured cluster whose member n1 has just stopped, and returns at a given time.
type stoppedMember struct {
	stopped, returns time.Time
	changed          time.Time // when the goal was first set
}

func (c *stoppedMember) RoundTrip(r *http.Request) (*http.Response, error) {
	w := httptest.NewRecorder()
	w.Header().Set(api.HeaderNode, "n0")
	switch {
	case r.Method == http.MethodPut:
		c.changed = time.Now()
		w.WriteHeader(http.StatusConflict) // ends the command
	case r.URL.Path == "/cluster":
		silence := time.Millisecond
		if time.Now().Before(c.returns) {
			silence += time.Since(c.stopped)
		}
		_, _ = fmt.Fprintf(w, `{"leader":"n0","members":[{"id":"n0","last_contact_ms":0},{"id":"n1","last_contact_ms":%d}]}`, silence.Milliseconds())
	default:
		_, _ = fmt.Fprint(w, `{"step":"require"}`)
	}
	return w.Result(), nil
}

func TestAuthenticationStaysOnWhileMemberIsDown(t *testing.T) {
	for name, prepare := range map[string]bool{"-off": false, "-off -prepare": true} {
		synctest.Test(t, func(t *testing.T) {
			cluster := &stoppedMember{stopped: time.Now(), returns: time.Now().Add(time.Minute)}
			c, err := client.New([]string{"https://n0"}, client.Options{Transport: cluster})
			if err != nil {
				t.Fatal(err)
			}
			defer c.Close()
			var stderr strings.Builder
			_ = unsecure(t.Context(), &session.Session{Client: c, Stderr: &stderr, Timeout: time.Second}, prepare, true)
			if cluster.changed.Before(cluster.returns) || !strings.Contains(stderr.String(), "waiting for n1") {
				t.Errorf("secure %s set the goal at %v and printed %q, want it to wait for n1 until %v", name, cluster.changed, &stderr, cluster.returns)
			}
		})
	}
}

func TestPrepareLeavesSecuredClusterAlone(t *testing.T) {
	cluster := new(stoppedMember)
	c, err := client.New([]string{"https://n0"}, client.Options{Transport: cluster})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	s := &session.Session{Client: c, Stdout: bufio.NewWriter(io.Discard), Stderr: io.Discard, Timeout: time.Second}
	if err := secure(t.Context(), s, true, true); err != nil || !cluster.changed.IsZero() {
		t.Errorf("got %v, and a new goal at %v; want no change", err, cluster.changed)
	}
}
