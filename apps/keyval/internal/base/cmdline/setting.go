package cmdline

import (
	"strings"
)

// A Setting is a flag and its environment variable. It stores the raw text and parses it only in
// Resolve, so that flags, variables and defaults are all validated the same way.
type Setting struct {
	Name string
	// Arg is the placeholder for the value in the help, and empty for a boolean flag. If it ends in
	// ",...", the value is a list, to which a repeated flag adds.
	Arg     string
	Usage   string
	Default string   // not parsed if empty
	Shown   string   // shown as the default in the help, in place of Default
	NoEnv   bool     // it has no environment variable
	Words   []string // the allowed values, for shell completion; empty if not enumerable
	Parse   func(string) error

	Alias    string // a second name, which the help omits
	Unlisted bool   // the help of its command omits it
	Repeated bool   // Parse gets each value on the command line, and nothing else
	// MayBeEmpty allows an empty value, which otherwise counts as a shell variable that was not set.
	MayBeEmpty bool

	text  string
	from  source
	label string   // the name in error messages, if it differs from the flag's
	alias *Setting // holds what was given under Alias, so that errors use the name that the user typed
}

// source is where a setting's text came from. Later constants take precedence.
type source int

const (
	fromDefault source = iota
	fromEnv
	fromFlag
)

// Set records the text from the command line. Together with String and IsBoolFlag it implements
// flag.Value.
func (s *Setting) Set(text string) error {
	if s.Given() && s.isList() && text != s.text {
		text = s.text + "," + text
	}
	s.text, s.from, s.label = text, fromFlag, ""
	if s.Repeated {
		return s.Parse(text)
	}
	return nil
}

func (s *Setting) isList() bool { return strings.HasSuffix(s.Arg, ",...") }

// named returns what records the text that is given under name, which is s.Name or s.Alias.
func (s *Setting) named(name string) *Setting {
	if name == s.Name {
		return s
	}
	if s.alias == nil {
		s.alias = &Setting{Name: s.Alias, Arg: s.Arg}
	}
	return s.alias
}

// applyAlias takes over the text that was given under the alias.
func (s *Setting) applyAlias() error {
	switch {
	case s.alias == nil || !s.alias.Given():
	case s.Given():
		return Usagef("%s and %s are the same flag: give only one", s.Label(), s.alias.Label())
	default:
		s.Preset(s.alias.Label(), s.alias.text)
	}
	return nil
}

// Preset sets the text as if by the flag, unless the flag was given. Error messages call the
// setting label.
func (s *Setting) Preset(label, text string) {
	if s.from != fromFlag {
		s.text, s.from, s.label = text, fromFlag, label
	}
}

func (s *Setting) String() string { return s.text }

// IsBoolFlag reports whether the flag can be given without a value.
func (s *Setting) IsBoolFlag() bool { return s.Arg == "" }

// Env returns the name of the environment variable.
func (s *Setting) Env() string {
	return envPrefix + strings.ToUpper(strings.ReplaceAll(s.Name, "-", "_"))
}

// Resolve parses the flag, or else the environment variable, or else the default. An empty variable
// counts as unset.
func (s *Setting) Resolve(getenv func(string) string) error {
	if s.Repeated {
		return nil
	}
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

// Given reports whether the setting was given on the command line.
func (s *Setting) Given() bool { return s.from == fromFlag }

// Chosen reports whether the setting was given on the command line or in the environment.
func (s *Setting) Chosen() bool { return s.from != fromDefault }

// Overrides reports whether s came from a source of higher precedence than other: a flag overrides
// a variable, which overrides the default.
func (s *Setting) Overrides(other *Setting) bool { return s.from > other.from }

// Label returns the name under which the user gave the setting, for error messages.
func (s *Setting) Label() string {
	if s.label != "" {
		return s.label
	}
	if s.from == fromEnv {
		return s.Env()
	}
	return "-" + s.Name
}
