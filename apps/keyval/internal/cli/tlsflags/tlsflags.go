// Package tlsflags provides the flags of commands that connect to nodes over HTTPS.
package tlsflags

import (
	"crypto/tls"

	"github.com/forkbikash/keyval/apps/keyval/internal/base/cmdline"
	"github.com/forkbikash/keyval/apps/keyval/internal/security/certs"
)

// Flags holds the values of -ca, -cert and -key.
type Flags struct{ files certs.Files }

// Settings returns the flags.
func (t *Flags) Settings() []*cmdline.Setting {
	return []*cmdline.Setting{
		{
			Name: "ca", Arg: "FILE",
			Usage: "CA certificate that signed the nodes' HTTPS certificates; with it, addresses default to https://",
			Shown: "the system's CAs",
			Parse: cmdline.Text(&t.files.CA, cmdline.CheckFile),
		},
		{
			Name: "cert", Arg: "FILE",
			Usage: "client certificate, for nodes that require one",
			Parse: cmdline.Text(&t.files.Cert, cmdline.CheckFile),
		},
		{
			Name: "key", Arg: "FILE", Secret: true,
			Usage: "private key for -cert",
			Parse: cmdline.Text(&t.files.Key, cmdline.ExistingFile),
		},
	}
}

// Variables returns the names of the flags' environment variables.
func (t *Flags) Variables() (names []string) {
	for _, s := range t.Settings() {
		names = append(names, s.Env())
	}
	return names
}

// Config returns the client's TLS configuration, or nil if none of the flags was given.
func (t *Flags) Config() (*tls.Config, error) {
	if t.files == (certs.Files{}) {
		return nil, nil
	}
	if (t.files.Cert == "") != (t.files.Key == "") {
		return nil, cmdline.Usagef("-cert and -key go together: specify both or neither")
	}
	conf, err := certs.ForClient(t.files)
	if err != nil {
		return nil, cmdline.Usagef("certificates: %w", err)
	}
	return conf, nil
}

// Authorities returns the CA certificates from -ca in PEM format, or "" if it was not given.
func (t *Flags) Authorities() (string, error) {
	if t.files.CA == "" {
		return "", nil
	}
	pem, err := certs.ReadPEM(t.files.CA)
	if err != nil {
		return "", cmdline.Usagef("-ca: %w", err)
	}
	return string(pem), nil
}
