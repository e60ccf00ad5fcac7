package cmdline

// This file has the rules for flags, which hold for every command.

import (
	"errors"
	"slices"
	"strings"
)

// checkLeadingFlags applies [Call.readFlag] to the flags before the first argument, which the parser has
// already set.
func (c *Call) checkLeadingFlags() (err error) {
	cmd := c.Root()
	for words := c.line; len(words) > len(c.Words); {
		if f := cmd.Flag(words[0]); f != nil {
			if _, words, err = c.readFlag(f, words); err != nil {
				return err
			}
			continue
		}
		if sub := cmd.Subcommand(words[0]); sub != nil {
			cmd = sub
		}
		c.FlagsEnded, words = words[0] == "--", words[1:]
	}
	return nil
}

// switchWords could be keys or ids for other commands, but after a node's switch they are meant as its value.
var switchWords = []string{"0", "1", "t", "f", "y", "n", "yes", "no", "on", "off"}

// readFlag returns the value of f, which words[0] names, and the words after it. It refuses what the
// flag package would silently misread.
func (c *Call) readFlag(f *Setting, words []string) (value string, rest []string, err error) {
	name, value, valued := SplitFlag(words[0])
	switch rest = words[1:]; {
	case valued:
	case f.IsBoolFlag():
		if len(rest) > 0 && (strings.EqualFold(rest[0], "true") || strings.EqualFold(rest[0], "false")) {
			return "", nil, Usagef("-%s takes no separate value: use -%[1]s=%s; if %s is an argument, put -- before it", name, strings.ToLower(rest[0]), rest[0])
		}
		if len(rest) > 0 && c.Command.ResolvesFlags && slices.Contains(switchWords, strings.ToLower(rest[0])) {
			return "", nil, Usagef("-%s takes no separate value: use -%[1]s=true or -%[1]s=false; for a directory of that name, use ./%s", name, rest[0])
		}
		value = "true"
	case len(rest) == 0:
		return "", nil, flagError{errors.New(missingValuePrefix + name)}
	case rest[0] == "--" || isHelp(rest[0]) || c.Command.Flag(rest[0]) != nil || c.Command.Verbatim && c.Root().Flag(rest[0]) != nil:
		next, _, _ := strings.Cut(rest[0], "=") // its value may be a secret
		return "", nil, Usagef("-%s needs a value, but %s follows it: is a variable empty? If that is the value, join them, as in -%[1]s=%[2]s", name, next)
	default:
		value, rest = rest[0], rest[1:]
	}
	f = f.named(name)
	if earlier, repeated := c.values[f]; repeated && earlier != value && !f.Repeated && !f.isList() {
		return "", nil, Usagef("-%s is given twice, with different values: give it once", name)
	}
	c.values[f] = value
	return value, rest, nil
}

// resolveFlags parses the flags, their variables and their defaults.
func (c *Call) resolveFlags() error {
	for _, f := range c.Command.Flags {
		if err := f.applyAlias(); err != nil {
			return err
		}
	}
	if slices.ContainsFunc(c.Command.Flags, func(f *Setting) bool { return !f.NoEnv }) {
		if err := c.CheckVariables(); err != nil {
			return err
		}
	}
	for _, f := range c.Command.Flags {
		if err := f.Resolve(c.Getenv); err != nil {
			return err
		}
		if f.Given() && f.text == "" && !f.MayBeEmpty {
			return Usagef("%s is empty: give it a value, or omit it", f.Label())
		}
	}
	return nil
}
