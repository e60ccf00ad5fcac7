package authority

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/forkbikash/keyval/core/credentials"
	"github.com/forkbikash/keyval/transport/nodecert"
)

// An expired certificate is good only for its own renewal, and only while its node is a member.
func TestExpiredCertificateOnlyRenewsItself(t *testing.T) {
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

// issuing is a server for the one member anyNode, which takes any token.
type issuing struct {
	Server
	authority *Authority
	joining   bool
}

func newIssuing(t *testing.T) *issuing {
	t.Helper()
	s := &issuing{}
	s.Server = Server{
		Folder: twoNodes(t)[0], Logger: slog.New(slog.DiscardHandler),
		Caller:     func(r *http.Request) (nodecert.Node, bool, bool) { return anyNode, false, r.TLS != nil },
		IsMember:   func(n nodecert.Node) (bool, bool) { return n == anyNode, n == anyNode },
		IsJoining:  func(nodecert.Node) bool { return s.joining },
		WasRemoved: func(uint64) bool { return false },
		JoinToken:  func(string) error { return nil },
		PassOn:     func(http.ResponseWriter, *http.Request, []byte) bool { return false },
	}
	var err error
	if s.authority, err = s.Folder.Authority(); err != nil {
		t.Fatal(err)
	}
	return s
}

// holder returns a folder with a certificate that a issued to anyNode.
func holder(t *testing.T, a *Authority, origin Origin) Folder {
	t.Helper()
	f := Folder(t.TempDir())
	if err := f.IssueFor(a, anyNode, origin, nil); err != nil {
		t.Fatal(err)
	}
	return f
}

// post sends a join token, and the certificate in shown if there is one.
func (s *issuing) post(t *testing.T, path string, shown Folder, body any) *httptest.ResponseRecorder {
	t.Helper()
	text, err := json.Marshal(body)
	cert, readErr := shown.Certificate()
	if err := errors.Join(err, readErr); err != nil {
		t.Fatal(err)
	}
	r := httptest.NewRequestWithContext(t.Context(), http.MethodPost, path, bytes.NewReader(text))
	r.Header.Set("Authorization", "Bearer "+credentials.FormatToken(7, "0123456789abcdef"))
	if cert != nil {
		r.TLS = &tls.ConnectionState{PeerCertificates: []*x509.Certificate{cert}}
	}
	w := httptest.NewRecorder()
	s.ServeHTTP(w, r)
	return w
}

func TestIssuedCertificates(t *testing.T) {
	s := newIssuing(t)
	other, err := New()
	if err != nil {
		t.Fatal(err)
	}
	none, member, joiner := Folder(t.TempDir()), holder(t, s.authority, Origin{}), holder(t, s.authority, Origin{Token: 3})
	rotatedOut, stranger := holder(t, other, Origin{}), nodecert.Node{ID: "node", Incarnation: 2}
	for name, c := range map[string]struct {
		shown, key Folder
		node       nodecert.Node
		joining    bool
		want       int
		wantOrigin Origin
	}{
		"a token":                        {none, none, stranger, false, http.StatusOK, Origin{Token: 7}},
		"a token for a member":           {none, none, anyNode, false, http.StatusUnauthorized, Origin{}},
		"a renewal":                      {member, member, anyNode, false, http.StatusOK, Origin{}},
		"a renewal for another key":      {member, none, anyNode, false, http.StatusUnauthorized, Origin{}},
		"a renewal while it joins":       {joiner, joiner, anyNode, true, http.StatusOK, Origin{Token: 3}},
		"a renewal once it has joined":   {joiner, joiner, anyNode, false, http.StatusOK, Origin{}},
		"a renewal by the old authority": {rotatedOut, rotatedOut, anyNode, false, http.StatusForbidden, Origin{}},
	} {
		t.Run(name, func(t *testing.T) {
			s.joining = c.joining
			request, err := c.key.Request(c.node, nil)
			if err != nil {
				t.Fatal(err)
			}
			w := s.post(t, CertificatePath, c.shown, request)
			if w.Code != c.want {
				t.Fatalf("got %d %s, want %d", w.Code, w.Body, c.want)
			}
			if c.want != http.StatusOK {
				return
			}
			var answer Answer
			if err := json.Unmarshal(w.Body.Bytes(), &answer); err != nil {
				t.Fatal(err)
			}
			chain, err := certificates([]byte(answer.Certificate))
			if err != nil {
				t.Fatal(err)
			}
			short := time.Until(chain[0].NotAfter) <= 10*time.Minute
			if got := OriginOf(chain[0]); got != c.wantOrigin || short != (got.Token != 0) {
				t.Errorf("got origin %+v until %v, want %+v, and ten minutes only with a token", got, chain[0].NotAfter, c.wantOrigin)
			}
		})
	}
}

func TestKeyIsNotGivenForAnotherAuthority(t *testing.T) {
	s := newIssuing(t)
	other, err := New()
	if err != nil {
		t.Fatal(err)
	}
	for a, want := range map[*Authority]int{s.authority: http.StatusOK, other: http.StatusForbidden} {
		if w := s.post(t, KeyPath, holder(t, a, Origin{}), struct{}{}); w.Code != want {
			t.Errorf("got %d, want %d", w.Code, want)
		}
	}
}

// The leader of an older release sends no certificate. A non-voter could not get one afterwards.
func TestRotationOfAnOlderReleaseIsRefused(t *testing.T) {
	s := newIssuing(t)
	next, err := s.authority.Successor()
	if err != nil {
		t.Fatal(err)
	}
	steps, err := s.Folder.Rotation(next)
	if err != nil {
		t.Fatal(err)
	}
	for i, step := range steps {
		if w := s.post(t, TakePath, s.Folder, step); w.Code != http.StatusConflict {
			t.Errorf("step %d: got %d %s, want 409", i+1, w.Code, w.Body)
		}
	}
}
