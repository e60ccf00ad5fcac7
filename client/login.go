package client

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/forkbikash/keyval/client/api/pinned"
)

// LoginVariable is the environment variable that overrides the default file of [ReadLogin].
const LoginVariable = "KEYVAL_LOGIN"

// ErrNoLogin means that no login is saved.
var ErrNoLogin = errors.New("keyval: not logged in: run keyval login https://HOST:11000")

// Login is what keyval login saves for a cluster: its addresses and the user's credentials.
type Login struct {
	// Endpoints are nodes of the cluster.
	Endpoints []string `json:"endpoints"`
	ClusterID string   `json:"cluster_id,omitempty"`
	// Members are the advertised URLs of the members that the command line has already tried. It
	// adds those that it can reach to Endpoints.
	Members []string `json:"members,omitempty"`
	// Authority is the fingerprint of the cluster's own certificate authority, as defined by
	// package pinned. That authority issues certificates only to the cluster's nodes, so host
	// names need not be verified.
	Authority string `json:"authority,omitempty"`
	// CA holds the PEM certificates of the nodes' authorities if the cluster has none of its
	// own. If both CA and Authority are empty, the system's authorities are trusted.
	CA string `json:"ca,omitempty"`
	// User is the owner of Token.
	User  string     `json:"user"`
	Token string     `json:"token"`
	Ends  *time.Time `json:"ends,omitempty"` // nil if the token does not expire
}

// String describes the login without its token.
func (l Login) String() string { return l.User + " at " + strings.Join(l.Endpoints, ",") }

// GoString is like String, so that %#v does not print the token.
func (l Login) GoString() string { return l.String() }

// New returns a client that uses the login, and o for all other options. A custom o.Transport
// must ensure that the token is sent only to the cluster.
func (l Login) New(o Options) (*Client, error) {
	secure, err := l.TLS()
	if err != nil {
		return nil, err
	}
	o.TLS, o.Token, o.Username, o.Password = secure, l.Token, "", ""
	return New(l.Endpoints, o)
}

// TLS returns a configuration that verifies the cluster's nodes.
func (l Login) TLS() (*tls.Config, error) {
	if l.Authority != "" {
		return pinned.Token{Authority: l.Authority}.TLS(), nil
	}
	conf := &tls.Config{MinVersion: tls.VersionTLS12}
	if l.CA == "" {
		return conf, nil
	}
	conf.RootCAs = x509.NewCertPool()
	if !conf.RootCAs.AppendCertsFromPEM([]byte(l.CA)) {
		return nil, errors.New("keyval: the login has no valid CA certificate: log in again")
	}
	return conf, nil
}

// ReadLogin returns the newest login in a file written by keyval login. An empty path means
// the file that the command line uses. It returns [ErrNoLogin] if there is no login.
func ReadLogin(path string) (Login, error) {
	all, err := ReadLogins(path)
	if err != nil {
		return Login{}, err
	}
	return all[0], nil
}

// ReadLogins returns all logins in the file, one per cluster, newest first.
func ReadLogins(path string) ([]Login, error) {
	path, err := LoginFile(path)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrNoLogin, err)
	}
	info, err := os.Stat(path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil, ErrNoLogin
	case err != nil:
		return nil, unreadable(err)
	case isOpenToOthers(info) && info.Mode().Perm() == 0o660: // Kubernetes sets this mode, and an image may lack chmod
		return nil, fmt.Errorf("keyval: %s contains a token and its group can read it: run chmod 600 %[1]s, or keyval login, which does that too", path)
	case isOpenToOthers(info):
		return nil, fmt.Errorf("keyval: %s contains a token and others can read it: run chmod 600 %[1]s, and log in again if the token may have leaked", path)
	}
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, unreadable(err)
	}
	var file struct {
		Logins []Login `json:"logins"`
	}
	if err := json.Unmarshal(text, &file); err != nil {
		return nil, fmt.Errorf("keyval: %s is damaged or is not a login file: remove it and log in again", path)
	}
	if len(file.Logins) == 0 {
		return nil, ErrNoLogin
	}
	return file.Logins, nil
}

func unreadable(err error) error {
	return fmt.Errorf("keyval: cannot read the login: %w: check that you own the file, or name another file with %s", err, LoginVariable)
}

// LoginFile returns the file that holds logins: path if it is not empty, otherwise the value
// of [LoginVariable], otherwise keyval/login.json in the user's configuration directory.
func LoginFile(path string) (string, error) {
	if path != "" {
		return path, nil
	}
	if path = os.Getenv(LoginVariable); path != "" {
		return path, nil
	}
	dir, err := os.UserConfigDir()
	if err != nil {
		return "", fmt.Errorf("keyval: no directory to save the login in: name a file with %s (%w)", LoginVariable, err)
	}
	return filepath.Join(dir, "keyval", "login.json"), nil
}
