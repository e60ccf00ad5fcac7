package pinned_test

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/forkbikash/keyval/client/api/pinned"
)

const secret = "kv_1_abcdefghijklmnopqrstuvwxyz"

func TestParsesTokenFilesFromEditors(t *testing.T) {
	want := pinned.Token{Authority: strings.Repeat("ab2d", 13), Secret: secret}
	text := want.String()
	for name, file := range map[string]string{
		"alone": text, "line": text + "\n", "CRLF": text + "\r\n", "BOM": "\ufeff" + text,
		"blank lines and spaces": "\n  " + text + " \t\n\n", "capitals": strings.ToUpper(want.Authority) + "." + secret,
	} {
		if got, err := pinned.Parse(file); err != nil || got != want {
			t.Errorf("%s: got %v, %v, want %v", name, got, err, want)
		}
	}
	if got, err := pinned.Parse(secret); err != nil || got != (pinned.Token{Secret: secret}) {
		t.Errorf("without a fingerprint: got %v, %v", got, err)
	}
}

func TestRejectsInvalidTokens(t *testing.T) {
	fingerprint := strings.Repeat("ab2d", 13)
	for name, text := range map[string]string{
		"empty": "", "blank": " \n", "two lines": secret + "\n" + secret, "short fingerprint": "abcd." + secret,
		"no base32": strings.Repeat("1", 52) + "." + secret, "nothing behind the point": fingerprint + ".",
		"nothing before it": "." + secret, "a space": secret + " " + secret, "long": strings.Repeat("a", 1000),
		"half of UTF-16": "\xff\xfea",
	} {
		_, err := pinned.Parse(text)
		if err == nil || strings.Contains(err.Error(), secret) {
			t.Errorf("%s: got error %v, want one that does not have the secret", name, err)
		}
	}
}

func FuzzParse(f *testing.F) {
	f.Add(secret)
	f.Add(strings.Repeat("ab2d", 13) + "." + secret)
	f.Fuzz(func(t *testing.T, text string) {
		token, err := pinned.Parse(text)
		if err != nil {
			return
		}
		if again, err := pinned.Parse(token.String()); err != nil || again != token {
			t.Errorf("%q: got %v, %v, want %v again", text, again, err, token)
		}
	})
}

func TestSecretsAreSentOnlyToPinnedCluster(t *testing.T) {
	srv := httptest.NewTLSServer(http.NotFoundHandler())
	defer srv.Close()
	other, err := x509.ParseCertificate(srv.TLS.Certificates[0].Certificate[0])
	if err != nil {
		t.Fatal(err)
	}
	right := pinned.Token{Authority: pinned.Fingerprint(other), Secret: secret}
	wrong := pinned.Token{Authority: strings.Repeat("a", 52), Secret: secret}
	conn, err := tls.Dial("tcp", srv.Listener.Addr().String(), right.TLS())
	if err != nil {
		t.Fatal(err)
	}
	if got, err := right.Find(conn.ConnectionState()); err != nil || !got.Equal(other) {
		t.Errorf("got %v, %v, want the server's", got, err)
	}
	_ = conn.Close()
	for _, token := range []pinned.Token{wrong, {Secret: secret}} {
		if _, err := tls.Dial("tcp", srv.Listener.Addr().String(), token.TLS()); !errors.Is(err, pinned.ErrOtherAuthority) {
			t.Errorf("fingerprint %q: got %v, want %v", token.Authority, err, pinned.ErrOtherAuthority)
		}
	}
}
