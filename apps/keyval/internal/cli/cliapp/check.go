package cliapp

// This file has the rules for the values of flags, variables and arguments.

import (
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/forkbikash/keyval/apps/keyval/internal/base/cmdline"
)

// Check is the default Before hook, and runs for each command on the way. For the last, it checks the
// arguments, and parses the flags, their variables and their defaults.
//
// It refuses every empty value, which is usually a shell variable that was not set, and would otherwise mean
// all keys or no encryption.
func Check(c *cli.Context) error { return check(c, false) }

// CheckRead is [Check] for a command that only reads. An empty prefix or bound then selects all keys, and an
// empty variable counts as unset.
func CheckRead(c *cli.Context) error { return check(c, true) }

// CheckReadIf returns the hook of a command that only reads if reads reports so.
func CheckReadIf(reads func(*cli.Context) bool) cli.BeforeFunc {
	return func(c *cli.Context) error { return check(c, reads(c)) }
}

func check(c *cli.Context, reads bool) error {
	cmd, call := c.Command, Of(c)
	if sub := cmd.Command(c.Args().First()); sub != nil {
		return checkParent(cmd, sub)
	}
	if cmd.SkipFlagParsing {
		return nil
	}
	if err := checkArgs(cmd, c.Args().Slice(), reads); err != nil {
		return err
	}
	own := slices.DeleteFunc(Settings(cmd.Flags), func(f *cmdline.Setting) bool { return f.OfNode })
	if slices.ContainsFunc(own, func(f *cmdline.Setting) bool { return !f.NoEnv }) {
		if err := call.CheckVariables(); err != nil {
			return err
		}
	}
	for _, f := range own {
		if err := call.checkEmpty(f, reads); err != nil {
			return err
		}
		if err := f.Resolve(call.Getenv); err != nil {
			return err
		}
	}
	return nil
}

// checkEmpty refuses an empty flag or variable.
func (c *Call) checkEmpty(f *cmdline.Setting, reads bool) error {
	switch {
	case f.MayBeEmpty, f.IsBoolFlag():
	case f.GivenEmpty() && f.ForAll == "":
		return cmdline.Usagef("%s is empty: give it a value, or omit it", f.Label())
	case reads:
	case f.GivenEmpty():
		return cmdline.Usagef("%s is empty: give it a value; %s", f.Label(), f.ForAll)
	case !f.Given() && !f.NoEnv && c.IsEmpty(f.Env()):
		return cmdline.Usagef("%s is set, but empty: give it a value, or unset it", f.Env())
	}
	return nil
}

// NoArgs is like [CheckRead], and refuses any argument with advice.
func NoArgs(advice string) cli.BeforeFunc {
	return func(c *cli.Context) error {
		if c.Args().Present() {
			return cmdline.Usagef("%s takes no arguments, got %q: %s", Name(c.Command), c.Args().First(), advice)
		}
		return CheckRead(c)
	}
}

// checkParent refuses the flags of cmd that would have no effect on its subcommand.
func checkParent(cmd, sub *cli.Command) error {
	for _, f := range Settings(cmd.Flags) {
		switch {
		case !f.Given() || sub.SkipFlagParsing || Flag(sub, "-"+f.Name) == f:
		case f.OfNode:
			return cmdline.Usagef("-%s is a node flag, not a flag of %s: see %s -h", f.Name, Name(sub), sub.HelpName)
		default:
			return cmdline.Usagef("-%s is a flag of %s, not of %s: see %s -h", f.Name, Name(cmd), Name(sub), sub.HelpName)
		}
	}
	return nil
}

// checkArgs compares args with the command's ArgsUsage, such as "KEY [VALUE]". If that ends in "...",
// the last argument can be repeated.
func checkArgs(cmd *cli.Command, args []string, reads bool) error {
	name, words := Name(cmd), strings.Fields(cmd.ArgsUsage)
	tooMany := len(args) > len(words) && !strings.HasSuffix(cmd.ArgsUsage, "...")
	switch {
	case cmd.Action == nil && (len(args) == 0 || args[0] == ""):
		return cmdline.Usagef("%s needs a command: %s; see keyval %[1]s -h", name, strings.Join(CommandNames(cmd), ", "))
	case isGroup(cmd) && len(args) > 0:
		return cmdline.Usagef("unknown command \"%s %s\"%s; see keyval %[1]s -h", name, args[0], cmdline.SuggestCommand(args[0], CommandNames(cmd)))
	case len(words) == 0 && len(args) > 0:
		return cmdline.Usagef("%s takes no arguments, got %q; see keyval %[1]s -h", name, args[0])
	case tooMany && Flag(cmd, "-password-file") != nil:
		return cmdline.Usagef("%s takes only %s: enter a password at the prompt, or use -password-file", name, cmd.ArgsUsage)
	case tooMany:
		return cmdline.Usagef("%s takes only %s, got extra arguments: %s", name, cmd.ArgsUsage, strings.Join(args[len(words):], " "))
	}
	for i, arg := range args {
		if arg != "" {
			continue
		}
		if err := emptyArg(cmd, Placeholder(cmd, i), reads); err != nil {
			return err
		}
	}
	if len(args) < neededArgs(cmd) {
		return cmdline.Usagef("%s needs %s: use keyval %[1]s [flags] %[3]s", name, words[len(args)], cmd.ArgsUsage)
	}
	return nil
}

// emptyArg returns the error for an empty argument, or nil if it may be empty.
func emptyArg(cmd *cli.Command, placeholder string, reads bool) error {
	switch all := Flag(cmd, "-all"); {
	case isVerbatim(placeholder), placeholder == "VALUE", placeholder == "PREFIX" && reads:
		return nil
	case placeholder != "KEY":
		return cmdline.Usagef("%s is an empty string: is a variable not set?", placeholder)
	case Flag(cmd, "-from-key") == nil: // only in a permission does it begin a range
		return cmdline.Usagef("KEY is an empty string: a key must have at least one byte")
	case all.Text() != "true":
		return cmdline.Usagef("KEY is an empty string: a key must have at least one byte; for all keys, use -all")
	}
	return nil
}

// checkSecretArgs refuses a secret that was given as an argument.
func checkSecretArgs(cmd *cli.Command, args []string) error {
	for i, arg := range args {
		if placeholder := Placeholder(cmd, i); !isVerbatim(placeholder) {
			if err := cmdline.CheckNoSecret("an argument", placeholder, arg); err != nil {
				return err
			}
		}
	}
	return nil
}

// isVerbatim reports whether an argument belongs to the command line of another program.
func isVerbatim(placeholder string) bool {
	return placeholder == "--" || placeholder == "COMMAND" || placeholder == "ARG"
}

// Placeholder returns the word for the argument at index i, such as KEY, or "" if there is none.
func Placeholder(cmd *cli.Command, i int) string {
	words := strings.Fields(cmd.ArgsUsage)
	if strings.HasSuffix(cmd.ArgsUsage, "...") {
		i = min(i, len(words)-1)
	}
	if i >= len(words) {
		return ""
	}
	return strings.FieldsFunc(words[i], func(r rune) bool { return strings.ContainsRune("[],.", r) })[0]
}

// isGroup reports whether a word after cmd can only be a subcommand.
func isGroup(cmd *cli.Command) bool { return cmd.ArgsUsage == "" && len(cmd.Subcommands) > 0 }

func neededArgs(cmd *cli.Command) int {
	return len(slices.DeleteFunc(strings.Fields(cmd.ArgsUsage), func(word string) bool { return word[0] == '[' }))
}
