package httpapi

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"net/http"
	"slices"
	"strings"

	"github.com/forkbikash/keyval/client/api"
)

// Browsers send a cookie to every port of its host (RFC 6265, section 8.5), so the login cookie
// must be useless by itself. It holds the token encrypted with a random key. The page keeps the key
// in localStorage, which is separate for each port, and sends it in [api.HeaderLoginKey]. Nodes
// store neither part, so a login works at every node of the cluster.

const (
	cookiePrefix = "keyval-"
	loginKeySize = 32 // AES-256
)

// cookieName differs between the nodes, clusters and proxies of a host, so that a login at one
// does not replace the cookie of another. It is a hash because ids may contain characters that
// cookie names may not.
func (h *Handler) cookieName(r *http.Request) string {
	sum := sha256.Sum256([]byte(h.clusterID + "\x00" + h.node.ID() + "\x00" + r.Host))
	return cookiePrefix + hex.EncodeToString(sum[:8])
}

// setLoginCookie adds the cookie for token, and its key, to the response. Only the node that the
// client talks to does so.
func (h *Handler) setLoginCookie(w http.ResponseWriter, r *http.Request, token string, ttl uint64) {
	if forwarded(r) {
		return
	}
	key := make([]byte, loginKeySize)
	_, _ = rand.Read(key) // it never fails
	sealed := loginCipher(key).Seal(nil, nil, []byte(token), nil)
	w.Header().Set(api.HeaderLoginKey, base64.RawURLEncoding.EncodeToString(key))
	setCookie(w, r, h.cookieName(r), base64.RawURLEncoding.EncodeToString(sealed), int(ttl)) //nolint:gosec // checkTokenTTL bounds it
}

// clearLoginCookie deletes the cookie that r has the key for. A request without the key deletes
// nothing: any page of the host can make the browser send one.
func clearLoginCookie(w http.ResponseWriter, r *http.Request) {
	if name, _ := loginCookie(r); name != "" {
		setCookie(w, r, name, "", -1)
	}
}

func setCookie(w http.ResponseWriter, r *http.Request, name, value string, maxAge int) {
	http.SetCookie(w, &http.Cookie{
		Name: name, Value: value, Path: "/", MaxAge: maxAge,
		HttpOnly: true, SameSite: http.SameSiteStrictMode, Secure: r.TLS != nil,
	})
}

// loginCookie returns the name and the token of the cookie that the key in r decrypts, or empty
// strings. It tries all login cookies: behind a load balancer, another node may have named it.
func loginCookie(r *http.Request) (name, token string) {
	shown := r.Header[api.HeaderLoginKey]
	if shown == nil {
		return "", ""
	}
	key, err := base64.RawURLEncoding.DecodeString(shown[0])
	if err != nil || len(key) != loginKeySize {
		return "", ""
	}
	aead := loginCipher(key)
	for _, c := range r.Cookies() {
		sealed, err := base64.RawURLEncoding.DecodeString(c.Value)
		if err != nil || !isLoginCookie(c) {
			continue
		}
		if plain, err := aead.Open(nil, nil, sealed, nil); err == nil {
			return c.Name, string(plain)
		}
	}
	return "", ""
}

// lacksLoginKey reports whether r has a login cookie and no key.
func lacksLoginKey(r *http.Request) bool {
	return r.Header[api.HeaderLoginKey] == nil && slices.ContainsFunc(r.Cookies(), isLoginCookie)
}

func isLoginCookie(c *http.Cookie) bool { return strings.HasPrefix(c.Name, cookiePrefix) }

// loginCipher returns AES-GCM for a key of loginKeySize bytes.
func loginCipher(key []byte) cipher.AEAD {
	block, err := aes.NewCipher(key)
	if err != nil {
		panic(err) // the size is valid
	}
	aead, err := cipher.NewGCMWithRandomNonce(block)
	if err != nil {
		panic(err) // the block is AES
	}
	return aead
}
