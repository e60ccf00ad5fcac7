package cmdline

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/urfave/cli/v2"
)

const (
	helpWidth  = 80
	flagsWidth = 27
)

// HelpLine formats a two-column help entry: left, then words starting at column, wrapped as needed.
func HelpLine(left, words string, column int) string {
	var b strings.Builder
	if len(left) >= column { // too wide for its column, so it gets its own line
		b.WriteString(left + "\n")
		left = ""
	}
	line := fmt.Sprintf("%-*s", column-1, left)
	for word := range strings.FieldsSeq(words) {
		if len(line)+1+len(word) > helpWidth {
			b.WriteString(line + "\n")
			line = strings.Repeat(" ", column-1)
		}
		line += " " + word
	}
	return b.String() + line + "\n"
}

// Help returns the flag's entry in the help text.
func (s *Setting) Help() string {
	words := s.Usage
	if def := cmp.Or(s.Shown, s.Default); def != "" {
		words += " (default: " + def + ")"
	}
	if !s.NoEnv {
		words += " [" + s.Env() + "]"
	}
	left := "  -" + s.Name
	if s.Arg != "" {
		left += " " + s.Arg
	}
	return HelpLine(left, words, flagsWidth)
}

// ExplainUsage returns a handler that prints help for -h and rewrites the flag package's errors,
// most of which can be recognized only by their text. ask is the command line that prints the help.
func (p Process) ExplainUsage(ask, help string) cli.OnUsageErrorFunc {
	return func(c *cli.Context, err error, _ bool) error {
		// -h and -help are deliberately left undefined, so that the parser stops at them
		// immediately, regardless of other errors in the command line.
		if errors.Is(err, flag.ErrHelp) {
			_, err := io.WriteString(p.Stdout, Wrap(help))
			return err
		}
		if name, ok := strings.CutPrefix(err.Error(), unknownFlagPrefix); ok {
			return Usagef("unknown flag -%s%s; see %s", name, DidYouMean("-"+name, flagNames(c)), ask)
		}
		if name, ok := strings.CutPrefix(err.Error(), missingValuePrefix); ok {
			return Usagef("-%s needs a value: use -%s=VALUE", name, name)
		}
		return Usagef("%w", err)
	}
}

func flagNames(c *cli.Context) []string {
	var names []string
	for _, f := range c.Command.Flags {
		names = append(names, "-"+f.Names()[0])
	}
	return names
}

// Group returns keyval NAME, whose subcommands share one help text.
func (p Process) Group(name, usage, help string, commands []*cli.Command) *cli.Command {
	group := &cli.Command{
		Name: name, Usage: usage, Subcommands: commands,
		Action: func(c *cli.Context) error { return UnknownSubcommand(name, c.Args().First(), commands) },
	}
	for _, c := range append(commands, group) {
		c.HideHelp = true
		c.OnUsageError = p.ExplainUsage("keyval "+name+" -h", help)
	}
	return group
}

// UnknownSubcommand returns the usage error for an unknown subcommand of group, or for a missing one
// if word is empty.
func UnknownSubcommand(group, word string, commands []*cli.Command) error {
	var known []string
	for _, cmd := range commands {
		known = append(known, cmd.Name)
	}
	if word == "" {
		return Usagef("%s needs a command: %s; see keyval %s -h", group, strings.Join(known, ", "), group)
	}
	return Usagef("unknown command \"%s %s\"%s; see keyval %s -h", group, word, SuggestCommand(word, known), group)
}

// Wrap wraps help text to the width of a terminal. It refills paragraphs and the second column of
// items, and leaves examples unchanged.
func Wrap(text string) string {
	var b strings.Builder
	lines := strings.Split(text, "\n")
	for len(lines) > 0 {
		n := blockLen(lines)
		part := lines[:n]
		if lines = lines[n:]; slices.ContainsFunc(part, tooWide) {
			b.WriteString(fill(part))
			continue
		}
		b.WriteString(strings.Join(part, "\n") + "\n")
	}
	return strings.TrimSuffix(b.String(), "\n")
}

func tooWide(line string) bool { return utf8.RuneCountInString(line) > helpWidth }

// item matches the first column of a two-column line.
var item = regexp.MustCompile(`^ +\S+(?: \S+)*  +`)

// blockLen returns how many leading lines form one paragraph or item.
func blockLen(lines []string) int {
	belongs := func(line string) bool { return line != "" && line[0] != ' ' }
	if !belongs(lines[0]) {
		column := len(item.FindString(lines[0]))
		belongs = func(line string) bool { return column > 0 && indentation(line) == column }
	}
	n := 1
	for n < len(lines) && !strings.HasSuffix(lines[n-1], ":") && belongs(lines[n]) {
		n++
	}
	return n
}

func indentation(line string) int { return len(line) - len(strings.TrimLeft(line, " ")) }

// fill rewraps a paragraph or an item.
func fill(lines []string) string {
	left := item.FindString(lines[0])
	if left == "" && strings.HasPrefix(lines[0], " ") {
		return strings.Join(lines, "\n") + "\n"
	}
	words := strings.Join(lines, " ")[len(left):]
	if left == "" {
		return paragraph(words)
	}
	return HelpLine(strings.TrimRight(left, " "), words, len(left))
}

func paragraph(words string) string {
	var b strings.Builder
	column := 0
	for word := range strings.FieldsSeq(words) {
		switch {
		case column == 0:
		case column+1+len(word) > helpWidth:
			b.WriteString("\n")
			column = 0
		default:
			b.WriteString(" ")
			column++
		}
		b.WriteString(word)
		column += len(word)
	}
	return b.String() + "\n"
}
