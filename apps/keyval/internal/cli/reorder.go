package cli

import (
	"slices"
	"strings"

	"github.com/urfave/cli/v2"
)

// commandFirst moves a command's flags from before its name to after it, where the parser expects
// them. It returns the command line of a node unchanged. words excludes the program name.
func commandFirst(app *cli.App, words []string) []string {
	if line, ok := moveFlags(app.Commands, nil, words); ok {
		if line[0] == "serve" {
			return words
		}
		return line
	}
	// A flag or the command is misspelled. Put the command first, so that the error is about it.
	nodeOnly := true
	for i := 0; i < len(words); i++ {
		name, valued := splitFlag(words[i])
		switch {
		case name == "h" || name == "help":
			return words
		case name == "" && !nodeOnly && suggestCommand(app, words[i]) != "":
			return slices.Concat(words[i:i+1], words[:i], words[i+1:])
		case name == "":
			return words
		}
		f := findFlag(app.Flags, name)
		if f == nil {
			f, nodeOnly = commandFlag(app.Commands, name), false
		}
		if !valued && (f != nil && takesValue(f) || f == nil && i+1 < len(words) && app.Command(words[i+1]) == nil) {
			i++
		}
	}
	return words
}

// moveFlags finds the command in words that accepts all flags before it, including the earlier ones
// that preceded its parent. It returns the command's name, those flags, and the remaining words.
func moveFlags(commands []*cli.Command, earlier, words []string) (line []string, ok bool) {
	for i, word := range words {
		if cmd := findCommand(commands, word); cmd != nil {
			flags, rest := slices.Concat(earlier, words[:i]), words[i+1:]
			if line, ok := moveFlags(cmd.Subcommands, flags, rest); ok {
				return slices.Insert(line, 0, word), true
			}
			if accepts(cmd.Flags, flags) {
				return slices.Concat([]string{word}, flags, rest), true
			}
		}
		if word == "--" || !strings.HasPrefix(word, "-") && (i == 0 || !strings.HasPrefix(words[i-1], "-")) {
			break // it is neither a flag nor a flag's value
		}
	}
	return nil, false
}

// accepts reports whether words consists only of the given flags and their values.
func accepts(flags []cli.Flag, words []string) bool {
	for len(words) > 0 {
		name, valued := splitFlag(words[0])
		f, n := findFlag(flags, name), 1
		if f != nil && takesValue(f) && !valued {
			n++
		}
		if f == nil || n > len(words) {
			return false
		}
		words = words[n:]
	}
	return true
}

// splitFlag returns NAME for -NAME, --NAME and -NAME=VALUE, and "" for any other word.
func splitFlag(word string) (name string, valued bool) {
	name, dashed := strings.CutPrefix(word, "-")
	if !dashed {
		return "", false
	}
	name, _, valued = strings.Cut(strings.TrimPrefix(name, "-"), "=")
	return name, valued
}

func takesValue(f cli.Flag) bool {
	switch f := f.(type) {
	case *cli.BoolFlag:
		return false
	case *cli.GenericFlag:
		value, ok := f.Value.(interface{ IsBoolFlag() bool })
		return !ok || !value.IsBoolFlag()
	}
	return true
}

func findFlag(flags []cli.Flag, name string) cli.Flag {
	if i := slices.IndexFunc(flags, func(f cli.Flag) bool { return slices.Contains(f.Names(), name) }); i >= 0 {
		return flags[i]
	}
	return nil
}

func findCommand(commands []*cli.Command, name string) *cli.Command {
	if i := slices.IndexFunc(commands, func(c *cli.Command) bool { return c.HasName(name) }); i >= 0 {
		return commands[i]
	}
	return nil
}

// commandFlag returns the first flag of that name among the commands and their subcommands, or nil.
func commandFlag(commands []*cli.Command, name string) cli.Flag {
	for _, cmd := range commands {
		if f := findFlag(cmd.Flags, name); f != nil {
			return f
		}
		if f := commandFlag(cmd.Subcommands, name); f != nil {
			return f
		}
	}
	return nil
}
