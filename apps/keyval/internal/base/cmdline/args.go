package cmdline

import (
	"errors"
	"flag"
	"fmt"
	"slices"
	"strings"
	"unicode"

	"github.com/urfave/cli/v2"
)

// Syntax describes the positional arguments of a command.
type Syntax struct {
	// Max is the number of arguments that the command takes. If there are no more than that, a word
	// such as -x that is not one of the command's flags is an argument. Otherwise it is reported as
	// an unknown flag.
	Max int
	// Program reports that the arguments are followed by the command line of another program, whose
	// flags are left alone.
	Program bool
}

// Args applies the flags that follow the command's first argument, where the flag package stops,
// and returns the remaining words. Flags end at "--", which stays in the result unless it comes
// before the first argument. Call Args once, before reading any flag.
func Args(c *cli.Context, syntax Syntax) ([]string, error) {
	words := c.Args().Slice()
	if len(words) < 2 || flagsEnded(c) {
		return words, nil
	}
	args, words := []string{words[0]}, words[1:]
	for len(words) > 0 && words[0] != "--" {
		name := flagName(words[0])
		if syntax.Program && len(args) >= syntax.Max && name == "" {
			break
		}
		i := slices.IndexFunc(c.Command.Flags, func(f cli.Flag) bool { return slices.Contains(f.Names(), name) })
		if i < 0 {
			args, words = append(args, words[0]), words[1:]
			continue
		}
		var err error
		if words, err = setFlag(c, c.Command.Flags[i], words); err != nil {
			return nil, flagError{c, err}
		}
	}
	if len(args) > syntax.Max {
		if err := unknownFlag(args[1:]); err != nil {
			return nil, flagError{c, err}
		}
	}
	return append(args, words...), nil
}

// OneArg is [Args] for a command that takes at most one argument. what describes that argument.
func OneArg(c *cli.Context, what string) ([]string, error) {
	args, err := Args(c, Syntax{Max: 1})
	if err != nil {
		return nil, err
	}
	return args, atMostOne(args, what)
}

func atMostOne(args []string, what string) error {
	if len(args) > 1 {
		return Usagef("unexpected arguments after the %s %s: %s", what, args[0], strings.Join(args[1:], " "))
	}
	return nil
}

// flagsEnded reports whether "--" came before the first argument. The flag package drops it, but
// it is still among the arguments of the parent command.
func flagsEnded(c *cli.Context) bool {
	lineage := c.Lineage()
	if len(lineage) < 2 || lineage[1].Command == nil {
		return false
	}
	words := lineage[1].Args().Slice()
	return words[len(words)-c.NArg()-1] == "--"
}

// flagName returns NAME for -NAME, --NAME and -NAME=VALUE, and "" for any other word, including a
// negative number.
func flagName(word string) string {
	name, dashed := strings.CutPrefix(word, "-")
	name, _, _ = strings.Cut(strings.TrimPrefix(name, "-"), "=")
	if !dashed || name == "" || !unicode.IsLetter(rune(name[0])) {
		return ""
	}
	return name
}

// setFlag sets f, which words[0] names, and returns the words after its value.
func setFlag(c *cli.Context, f cli.Flag, words []string) ([]string, error) {
	name := f.Names()[0]
	_, value, valued := strings.Cut(words[0], "=")
	switch words = words[1:]; {
	case valued:
	case isBool(f):
		value = "true"
	case len(words) == 0:
		return nil, errors.New(missingValuePrefix + name)
	default:
		value, words = words[0], words[1:]
	}
	if err := c.Set(name, value); err != nil {
		return nil, fmt.Errorf("invalid value %q for flag -%s: %w", value, name, err)
	}
	return words, nil
}

func isBool(f cli.Flag) bool {
	switch f := f.(type) {
	case *cli.BoolFlag:
		return true
	case *cli.GenericFlag:
		value, ok := f.Value.(interface{ IsBoolFlag() bool })
		return ok && value.IsBoolFlag()
	}
	return false
}

// unknownFlag returns the flag package's error for the first word that looks like a flag, or nil.
func unknownFlag(words []string) error {
	for _, word := range words {
		switch name := flagName(word); name {
		case "":
		case "h", "help":
			return flag.ErrHelp
		default:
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

// A flagError is about a flag after an argument. [Process.Run] passes it to the command's
// OnUsageError, so that it is handled like the same flag before the arguments.
type flagError struct {
	c   *cli.Context
	err error
}

func (e flagError) Error() string { return e.err.Error() }

func (e flagError) handle() error {
	if e.c.Command.OnUsageError == nil {
		return Usagef("%w", e.err)
	}
	return e.c.Command.OnUsageError(e.c, e.err, true)
}
