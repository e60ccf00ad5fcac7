package cmdline

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"io"
	"slices"
	"strings"
)

// A Command is the program, one of its commands, or a group of commands. Parsing, help, completion,
// the manual page and the reference all derive from it.
//
// Flags store their values, so a Command serves only one command line.
type Command struct {
	Name    string   // the words after keyval, such as "lease grant"; empty for the program
	Aliases []string // other spellings of the last word
	Hidden  bool     // completion and the manual page omit it

	// Args describes the arguments, such as "KEY [VALUE]". If the last ends in "...", it can be
	// repeated. COMMAND begins the command line of another program, which is taken literally. If Args
	// contains "[--]", a "--" argument is kept.
	Args string
	// ReadArgs replaces the checks that follow from Args. See [OneArg] and [NoArgs].
	ReadArgs func(*Call) ([]string, error)
	// Verbatim means that all words after the name are arguments, even those that look like flags.
	Verbatim bool
	Words    []string // the allowed values of the first argument, for shell completion

	Flags []*Setting
	// ResolvesFlags means that Run calls [Setting.Resolve] itself, because its flags depend on each other.
	ResolvesFlags bool

	Summary  string // a few words, for lists of commands
	About    Help   // the details
	Examples string // as for [Example]
	Footer   string // a paragraph after the flags
	// Layout replaces the help that derives from the fields above. Subcommands without a Layout share it.
	Layout func() Help
	// SeeHelp is the command line that errors name for the valid flags, if it is not keyval NAME -h.
	SeeHelp string

	Subcommands []*Command
	Brief       string // if set, the program's help has this one line for all subcommands

	// Run is nil for a group.
	Run func(ctx context.Context, c *Call) error
}

// Word returns the last word of the command's name.
func (cmd *Command) Word() string { return cmd.Name[strings.LastIndexByte(cmd.Name, ' ')+1:] }

// Subcommand returns the subcommand that word names, or nil.
func (cmd *Command) Subcommand(word string) *Command {
	for _, sub := range cmd.Subcommands {
		if sub.Word() == word || slices.Contains(sub.Aliases, word) {
			return sub
		}
	}
	return nil
}

// SubcommandWords returns the last words of the subcommands that are not hidden.
func (cmd *Command) SubcommandWords() (words []string) {
	for _, sub := range cmd.Subcommands {
		if !sub.Hidden {
			words = append(words, sub.Word())
		}
	}
	return words
}

// SharesHelp reports whether the help of cmd also serves its subcommand sub.
func (cmd *Command) SharesHelp(sub *Command) bool {
	return cmd.Name != "" && cmd.Layout != nil && sub.Layout == nil
}

// Flag returns the flag that word names, as in -ttl or --ttl=5s, or nil.
func (cmd *Command) Flag(word string) *Setting {
	name, _, _ := SplitFlag(word)
	for _, f := range cmd.Flags {
		if name != "" && (f.Name == name || f.Alias == name) {
			return f
		}
	}
	return nil
}

// FlagBelow returns the first flag that word names among the subcommands at any depth, or nil.
func (cmd *Command) FlagBelow(word string) *Setting {
	for _, sub := range cmd.Subcommands {
		if f := cmp.Or(sub.Flag(word), sub.FlagBelow(word)); f != nil {
			return f
		}
	}
	return nil
}

// FlagNames returns the names of the flags and their aliases, each with a dash.
func (cmd *Command) FlagNames() (names []string) {
	for _, f := range cmd.Flags {
		if names = append(names, "-"+f.Name); f.Alias != "" {
			names = append(names, "-"+f.Alias)
		}
	}
	return names
}

// GivenFlags returns the flags that the command line has set.
func (cmd *Command) GivenFlags() []*Setting {
	return slices.DeleteFunc(slices.Clone(cmd.Flags), func(f *Setting) bool { return !f.Given() })
}

// A Call is one run of a command.
type Call struct {
	Process
	Command *Command
	Args    []string // the arguments, without the flags among them
	Words   []string // the command line from the first argument on, as it was typed
	// FlagsEnded reports that "--" came before the last argument, which is then only text.
	FlagsEnded bool

	parents []*Command          // nearest first
	line    []string            // the command line after the program's name
	values  map[*Setting]string // of the flags that were read so far
}

// Root returns the command that stands for the program.
func (c *Call) Root() *Command {
	if len(c.parents) == 0 {
		return c.Command
	}
	return c.parents[len(c.parents)-1]
}

// dispatch runs the command below root that args names. The flags of each command on the way precede its
// subcommand.
func (p Process) dispatch(ctx context.Context, root *Command, args []string) error {
	line := args[min(1, len(args)):]
	var parents []*Command
	for cmd, words := root, line; ; {
		c := &Call{Process: p, Command: cmd, parents: parents, line: line, values: map[*Setting]string{}}
		var err error
		if c.Words, err = cmd.parseLeadingFlags(words); err != nil {
			return c.explain(err)
		}
		if len(c.Words) > 0 {
			if sub := cmd.Subcommand(c.Words[0]); sub != nil {
				parents, cmd, words = append([]*Command{cmd}, parents...), sub, c.Words[1:]
				continue
			}
		}
		err = c.run(ctx)
		if late, ok := errors.AsType[flagError](err); ok {
			return c.explain(late.error)
		}
		return err
	}
}

// parseLeadingFlags sets the flags at the start of words, and returns the rest.
func (cmd *Command) parseLeadingFlags(words []string) (rest []string, err error) {
	if cmd.Verbatim {
		return words, nil
	}
	set := flag.NewFlagSet(cmd.Name, flag.ContinueOnError)
	set.SetOutput(io.Discard)
	for _, f := range cmd.Flags {
		if set.Var(f, f.Name, ""); f.Alias != "" {
			set.Var(f.named(f.Alias), f.Alias, "")
		}
	}
	err = set.Parse(words)
	return set.Args(), err
}

// run checks the arguments and the flags, and runs the command. Every command line passes through it.
func (c *Call) run(ctx context.Context) (err error) {
	if err := c.checkLeadingFlags(); err != nil {
		return err
	}
	cmd := c.Command
	switch {
	case cmd.Run == nil:
		return c.unknownSubcommand()
	case cmd.Verbatim:
		c.Args = c.Words
	case cmd.ReadArgs != nil:
		c.Args, err = cmd.ReadArgs(c)
	default:
		c.Args, err = c.readArgs()
	}
	if err == nil && !cmd.ResolvesFlags {
		err = c.resolveFlags()
	}
	if err != nil {
		return err
	}
	return cmd.Run(ctx, c)
}

// unknownSubcommand returns the usage error for an unknown or missing subcommand.
func (c *Call) unknownSubcommand() error {
	group, known := c.Command.Name, c.Command.SubcommandWords()
	if len(c.Words) == 0 || c.Words[0] == "" {
		return Usagef("%s needs a command: %s; see keyval %s -h", group, strings.Join(known, ", "), group)
	}
	return Usagef("unknown command \"%s %s\"%s; see keyval %s -h", group, c.Words[0], SuggestCommand(c.Words[0], known), group)
}

// explain prints the help for -h, and rewrites the flag package's errors, most of which can be
// recognized only by their text.
func (c *Call) explain(err error) error {
	described := c.Command
	if len(c.parents) > 0 && c.parents[0].SharesHelp(described) {
		described = c.parents[0]
	}
	// -h and -help are deliberately left undefined, so that the parser stops at them
	// immediately, regardless of other errors in the command line.
	if errors.Is(err, flag.ErrHelp) {
		return c.PrintHelp(described.Help())
	}
	if name, ok := strings.CutPrefix(err.Error(), missingValuePrefix); ok {
		return Usagef("-%s needs a value: use -%s=VALUE", name, name)
	}
	name, ok := strings.CutPrefix(err.Error(), unknownFlagPrefix)
	if !ok {
		return Usagef("%w", err)
	}
	if c.Command.Name == "" && c.Command.FlagBelow("-"+name) != nil {
		return Usagef("-%s is not a node flag, and no command that takes it follows: see keyval -h", name)
	}
	see := "keyval " + described.Name + " -h"
	if described.Run == nil && described.Layout == nil {
		see = "keyval " + described.Name + " COMMAND -h"
	}
	return Usagef("unknown flag -%s%s; see %s", name, DidYouMean("-"+name, c.Command.FlagNames()), cmp.Or(described.SeeHelp, see))
}

// PrintHelp writes h to standard output.
func (p Process) PrintHelp(h Help) error {
	_, err := io.WriteString(p.Stdout, h.String())
	return err
}
