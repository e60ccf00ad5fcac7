package cmdline

// This file has the rules for arguments, and for the flags among them.

import (
	"errors"
	"flag"
	"slices"
	"strings"
	"unicode"

	"github.com/forkbikash/keyval/apps/keyval/internal/base/shellword"
)

// readArgs returns the arguments, if they fit [Command.Args].
func (c *Call) readArgs() ([]string, error) {
	if err := c.misplacedFlag(); err != nil {
		return nil, err
	}
	if c.Command.Args == "" && len(c.Command.Subcommands) > 0 && len(c.Words) > 0 {
		return nil, c.unknownSubcommand()
	}
	args, err := c.positional()
	if err != nil {
		return nil, err
	}
	return c.checkArgs(args)
}

// OneArg returns a [Command.ReadArgs] that accepts at most one argument. what describes that argument.
func OneArg(what string) func(*Call) ([]string, error) {
	return func(c *Call) ([]string, error) {
		args, err := c.applyFlags(1, false)
		if len(args) > 1 {
			err = Usagef("unexpected arguments after the %s %s: %s", what, args[0], strings.Join(args[1:], " "))
		}
		return args, err
	}
}

// NoArgs returns a [Command.ReadArgs] that refuses any argument, with the advice that hint returns.
func NoArgs(hint func(arg string) string) func(*Call) ([]string, error) {
	return func(c *Call) ([]string, error) {
		if len(c.Words) > 0 {
			return nil, Usagef("%s takes no arguments, got %q: %s", c.Command.Name, c.Words[0], hint(c.Words[0]))
		}
		return nil, nil
	}
}

// misplacedFlag rejects the flags of a node, or of a parent command such as keyval members, which
// would have no effect.
func (c *Call) misplacedFlag() error {
	for _, parent := range c.parents {
		given := parent.GivenFlags()
		if len(given) == 0 {
			continue
		}
		first := slices.MinFunc(given, func(a, b *Setting) int { return strings.Compare(a.Name, b.Name) })
		if parent.Name == "" {
			return Usagef("-%s is a node flag, not a flag of %s: see keyval %[2]s -h", first.Name, c.Command.Name)
		}
		return Usagef("-%s is a flag of %s, not of %s: see keyval %[3]s -h", first.Name, parent.Name, c.Command.Name)
	}
	return nil
}

// positional applies the flags among the arguments, and returns the other words.
func (c *Call) positional() ([]string, error) {
	words := strings.Fields(c.Command.Args)
	if i := slices.Index(words, "COMMAND"); i >= 0 {
		return c.applyFlags(i, true)
	}
	if c.Command.Args == "[KEY]" || c.Command.Args == "[PREFIX]" {
		return c.keyOrPrefix()
	}
	if i := slices.Index(words, "[--]"); i >= 0 {
		return c.applyFlags(i, false)
	}
	return c.applyFlags(len(words), false)
}

// keyOrPrefix is positional for a command whose only argument selects keys. It reads KEY --prefix, as
// etcdctl has it, as -prefix KEY.
func (c *Call) keyOrPrefix() ([]string, error) {
	prefix, words := c.Command.Flag("-prefix"), c.Words
	i := slices.IndexFunc(words, func(word string) bool { return word == "-prefix" || word == "--prefix" })
	if prefix == nil || prefix.Given() || i < 1 || i+1 < len(words) && c.Command.Flag(words[i+1]) == nil {
		return c.applyFlags(1, false)
	}
	placeholder := prefix.Arg
	prefix.Arg = "" // here the flag takes no value
	args, err := c.applyFlags(1, false)
	prefix.Arg = placeholder
	switch {
	case err != nil || !prefix.Given():
		return args, err
	case len(args) > 1:
		return nil, Usagef("-prefix takes one PREFIX, got %s", strings.Join(args, " "))
	}
	return nil, prefix.Set(args[0])
}

// checkArgs validates the positional arguments, and removes the "--" that ends the flags.
func (c *Call) checkArgs(args []string) ([]string, error) {
	words := strings.Fields(c.Command.Args)
	if len(words) == 0 && len(args) > 0 {
		return nil, Usagef("%s takes no arguments, got %q; see keyval %s -h", c.Command.Name, args[0], c.Command.Name)
	}
	needed := 0
	for _, w := range words {
		if !strings.HasPrefix(w, "[") {
			needed++
		}
	}
	repeated := strings.HasSuffix(c.Command.Args, "...")
	for i, arg := range args {
		if i > 0 && arg == "--" && i+1 < len(args) && !slices.Contains(words, "[--]") {
			args, c.FlagsEnded = slices.Delete(slices.Clone(args), i, i+1), true
			break
		}
		if repeated && i >= needed {
			break
		}
	}
	switch {
	case len(args) > 0 && args[0] == "" && strings.Trim(words[0], "[]") == "KEY":
		return nil, Usagef("KEY is an empty string: a key must have at least one byte")
	case len(args) > 0 && args[0] == "" && slices.Contains([]string{"NAME", "ID", "FILE", "DIR"}, strings.Trim(words[0], "[]")):
		return nil, Usagef("%s is an empty string: is a variable not set?", strings.Trim(words[0], "[]"))
	case len(args) < needed:
		return nil, Usagef("%s needs %s: use keyval %s [flags] %s", c.Command.Name, words[len(args)], c.Command.Name, c.Command.Args)
	case len(args) > len(words) && !repeated:
		return nil, Usagef("%s takes only %s, got extra arguments: %s", c.Command.Name, c.Command.Args, strings.Join(args[len(words):], " "))
	}
	return args, nil
}

// applyFlags sets the flags that follow the command's first argument, where the flag package stops,
// and returns the remaining words. Flags end at "--", which stays in the result unless it comes
// before the first argument.
//
// The command takes most arguments. If there are no more than that, a word such as -x that is not one
// of its flags is an argument. program reports that the arguments are followed by the command line of
// another program, whose flags are left alone.
func (c *Call) applyFlags(most int, program bool) ([]string, error) {
	if len(c.Words) < 2 || c.FlagsEnded {
		return c.Words, nil
	}
	args, words := []string{c.Words[0]}, c.Words[1:]
	for len(words) > 0 && words[0] != "--" {
		if program && len(args) >= most && flagName(words[0]) == "" {
			break
		}
		f := c.Command.Flag(words[0])
		if f == nil {
			args, words = append(args, words[0]), words[1:]
			continue
		}
		var err error
		if words, err = c.setFlag(f, words); err != nil {
			return nil, err
		}
	}
	if len(args) > most {
		if err := unknownFlag(args[1:]); err != nil {
			return nil, flagError{err}
		}
	}
	if i := slices.IndexFunc(args, isHelp); i >= 0 {
		return nil, Usagef("%s is a flag: for help, run keyval %s -h; if it is an argument, put -- before %s", args[i], c.Command.Name, shellword.Quote(args[0]))
	}
	return append(args, words...), nil
}

// SplitFlag splits -NAME, --NAME and -NAME=VALUE. For any other word, name is empty.
func SplitFlag(word string) (name, value string, valued bool) {
	name, dashed := strings.CutPrefix(word, "-")
	if !dashed {
		return "", "", false
	}
	return strings.Cut(strings.TrimPrefix(name, "-"), "=")
}

// flagName returns the name of the flag that word looks like, or "". A negative number is no flag.
func flagName(word string) string {
	if name, _, _ := SplitFlag(word); name != "" && unicode.IsLetter(rune(name[0])) {
		return name
	}
	return ""
}

// isHelp reports whether word is the flag that every command has.
func isHelp(word string) bool {
	name := flagName(word)
	return name == "h" || name == "help"
}

// setFlag sets f, which words[0] names, and returns the words after its value.
func (c *Call) setFlag(f *Setting, words []string) ([]string, error) {
	name, _, _ := SplitFlag(words[0])
	value, rest, err := c.readFlag(f, words)
	if err != nil {
		return nil, err
	}
	if err := f.named(name).Set(value); err != nil {
		return nil, Usagef("invalid value %q for flag -%s: %w", value, name, err)
	}
	return rest, nil
}

// unknownFlag returns the flag package's error for the first word that looks like a flag, or nil.
func unknownFlag(words []string) error {
	for _, word := range words {
		switch name := flagName(word); {
		case isHelp(word):
			return flag.ErrHelp
		case name != "":
			return errors.New(unknownFlagPrefix + name)
		}
	}
	return nil
}

// How the flag package's errors begin. The name of the flag follows.
const (
	unknownFlagPrefix  = "flag provided but not defined: -"
	missingValuePrefix = "flag needs an argument: -"
)

// A flagError is about a flag after an argument. It is explained like the same flag before the arguments.
type flagError struct{ error }
