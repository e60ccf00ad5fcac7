package cmdline

import (
	"crypto/tls"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/forkbikash/keyval/apps/keyval/certs"
)

// A Setting is a flag and its environment variable. It keeps the text that it was
// given, and parses it only once all are known: so the flag and the
// variable refuse a bad value alike, and a default is checked as they are.
type Setting struct {
	Name    string
	Arg     string // stands for the value in the help; empty for a switch
	Usage   string
	Default string   // may be empty, and is then not parsed
	Shown   string   // the default in the help, where it is not Default
	NoEnv   bool     // it has no environment variable
	Words   []string // the values there are, for shells to complete; empty for others
	Parse   func(string) error

	text  string
	from  source
	label string // how the user knows it, where that is not by its own name
}

// source says where a setting's text comes from; the later ones win.
type source int

const (
	fromDefault source = iota
	fromEnv
	fromFlag
)

// Set takes what stands on the command line. With String and IsBoolFlag it makes
// a setting what the flag package parses into.
func (s *Setting) Set(text string) error {
	s.text, s.from, s.label = text, fromFlag, ""
	return nil
}

// Preset is like a flag with that text, unless there is one. The user knows it as label.
func (s *Setting) Preset(label, text string) {
	if s.from != fromFlag {
		s.text, s.from, s.label = text, fromFlag, label
	}
}

func (s *Setting) String() string { return s.text }

// IsBoolFlag says that the flag may stand without a value.
func (s *Setting) IsBoolFlag() bool { return s.Arg == "" }

// Env is the name of the environment variable.
func (s *Setting) Env() string {
	return envPrefix + strings.ToUpper(strings.ReplaceAll(s.Name, "-", "_"))
}

// Resolve parses the flag, else the environment variable, else the default. A
// variable that is empty counts as not set.
func (s *Setting) Resolve(getenv func(string) string) error {
	if s.from != fromFlag {
		s.text = s.Default
		if v := getenv(s.Env()); v != "" && !s.NoEnv {
			s.text, s.from = v, fromEnv
		}
	}
	if s.from == fromDefault && s.text == "" {
		return nil
	}
	if err := s.Parse(s.text); err != nil {
		return Usagef("%s %q: %w", s.Label(), s.text, err)
	}
	return nil
}

// Given says whether the setting stands on the command line.
func (s *Setting) Given() bool { return s.from == fromFlag }

// Chosen says whether the setting stands on the command line or in the environment.
func (s *Setting) Chosen() bool { return s.from != fromDefault }

// Overrides says whether s was given where it counts more than other was: a flag
// before a variable, and that before none.
func (s *Setting) Overrides(other *Setting) bool { return s.from > other.from }

// Label is how the user knows the setting: as they gave it.
func (s *Setting) Label() string {
	if s.label != "" {
		return s.label
	}
	if s.from == fromEnv {
		return s.Env()
	}
	return "-" + s.Name
}

// Flag makes a flag of a command. Several commands may have it: wherever it stands,
// it counts.
func (s *Setting) Flag() cli.Flag {
	return &cli.GenericFlag{Name: s.Name, Value: s}
}

// TLS are the flags of whatever asks nodes that serve HTTPS.
type TLS struct{ files certs.Files }

// Settings are the flags.
func (t *TLS) Settings() []*Setting {
	return []*Setting{
		{
			Name: "ca", Arg: "FILE",
			Usage: "CA certificate that signed the nodes' HTTPS certificates; with it, addresses default to https://",
			Shown: "the system's CAs",
			Parse: Text(&t.files.CA, CheckFile),
		},
		{
			Name: "cert", Arg: "FILE",
			Usage: "client certificate, for nodes that require one",
			Parse: Text(&t.files.Cert, CheckFile),
		},
		{
			Name: "key", Arg: "FILE",
			Usage: "private key for -cert",
			Parse: Text(&t.files.Key, CheckFile),
		},
	}
}

// Variables are the environment variables that stand for the flags.
func (t *TLS) Variables() (names []string) {
	for _, s := range t.Settings() {
		names = append(names, s.Env())
	}
	return names
}

// Config returns nil where none of the flags was given.
func (t *TLS) Config() (*tls.Config, error) {
	if t.files == (certs.Files{}) {
		return nil, nil
	}
	if (t.files.Cert == "") != (t.files.Key == "") {
		return nil, Usagef("-cert and -key go together: specify both or neither")
	}
	conf, err := certs.ForClient(t.files)
	if err != nil {
		return nil, Usagef("certificates: %w", err)
	}
	return conf, nil
}

// Authorities are those of -ca, in PEM; empty where it was not given.
func (t *TLS) Authorities() (string, error) {
	if t.files.CA == "" {
		return "", nil
	}
	pem, err := certs.ReadPEM(t.files.CA)
	if err != nil {
		return "", Usagef("-ca: %w", err)
	}
	return string(pem), nil
}
