package authority

import (
	"bytes"
	"encoding/json"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/forkbikash/keyval/transport/nodecert"
)

// A certificate that has ended is good for its own renewal alone, and only while its node is a member.
func TestEndedCertificateOnlyRenewsItself(t *testing.T) {
	a, err := New()
	if err != nil {
		t.Fatal(err)
	}
	signer, asker := Folder(t.TempDir()), Folder(t.TempDir())
	if err := signer.Keep(a); err != nil {
		t.Fatal(err)
	}
	member, removed := nodecert.Node{ID: "a", Incarnation: 1}, nodecert.Node{ID: "b", Incarnation: 2}
	reborn, stranger := nodecert.Node{ID: "a", Incarnation: 3}, nodecert.Node{ID: "c", Incarnation: 4}
	for name, c := range map[string]struct {
		path         string
		caller, node nodecert.Node
		want         int
	}{
		"a member":                        {CertificatePath, member, member, http.StatusOK},
		"a member as another incarnation": {CertificatePath, member, reborn, http.StatusUnauthorized},
		"a member as another node":        {CertificatePath, member, stranger, http.StatusUnauthorized},
		"another incarnation as a member": {CertificatePath, reborn, member, http.StatusUnauthorized},
		"a node that is no member":        {CertificatePath, stranger, stranger, http.StatusUnauthorized},
		"a removed node":                  {CertificatePath, removed, removed, http.StatusGone},
		"the key":                         {KeyPath, member, member, http.StatusForbidden},
		"another authority":               {TakePath, member, member, http.StatusForbidden},
		"a rotation":                      {RotatePath, member, member, http.StatusForbidden},
	} {
		t.Run(name, func(t *testing.T) {
			s := &Server{
				Folder: signer, Logger: slog.New(slog.DiscardHandler),
				Caller:     func(*http.Request) (nodecert.Node, bool, bool) { return c.caller, true, true },
				IsMember:   func(n nodecert.Node) (bool, bool) { return n == member, n == member },
				WasRemoved: func(incarnation uint64) bool { return incarnation == removed.Incarnation },
				PassOn:     func(http.ResponseWriter, *http.Request, []byte) bool { return false },
			}
			request, err := asker.Request(c.node, nil)
			if err != nil {
				t.Fatal(err)
			}
			body, err := json.Marshal(request)
			if err != nil {
				t.Fatal(err)
			}
			w := httptest.NewRecorder()
			s.ServeHTTP(w, httptest.NewRequestWithContext(t.Context(), http.MethodPost, c.path, bytes.NewReader(body)))
			if w.Code != c.want {
				t.Errorf("got %d %s, want %d", w.Code, w.Body, c.want)
			}
		})
	}
}
