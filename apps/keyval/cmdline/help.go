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

// HelpLine has left, and from that column on words, on as many lines as they take.
func HelpLine(left, words string, column int) string {
	var b strings.Builder
	if len(left) >= column { // it fills the column, and has a line of its own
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

// Help has the flag and what it does.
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

// ExplainUsage answers what the flag package could not parse, and -h with help,
// which ask is the command for. Most of its errors have no types, only texts.
func (p Process) ExplainUsage(ask, help string) cli.OnUsageErrorFunc {
	return func(c *cli.Context, err error, _ bool) error {
		// -h and -help are deliberately not defined: the parser stops at them at
		// once, whatever else is wrong with the line.
		if errors.Is(err, flag.ErrHelp) {
			_, err := io.WriteString(p.Stdout, Wrap(help))
			return err
		}
		if name, ok := strings.CutPrefix(err.Error(), "flag provided but not defined: -"); ok {
			return Usagef("unknown flag -%s%s; see %s", name, DidYouMean("-"+name, flagNames(c)), ask)
		}
		if name, ok := strings.CutPrefix(err.Error(), "flag needs an argument: -"); ok {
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

// Group is keyval NAME, whose commands have one help between them.
func (p Process) Group(name, usage, help string, commands []*cli.Command) *cli.Command {
	group := &cli.Command{
		Name: name, Usage: usage, Subcommands: commands,
		Action: func(c *cli.Context) error { return NoCommandOf(name, c.Args().First(), commands) },
	}
	for _, c := range append(commands, group) {
		c.HideHelp = true
		c.OnUsageError = p.ExplainUsage("keyval "+name+" -h", help)
	}
	return group
}

// NoCommandOf refuses a word that is none of the commands of a group, or "".
func NoCommandOf(group, word string, commands []*cli.Command) error {
	var known []string
	for _, cmd := range commands {
		known = append(known, cmd.Name)
	}
	if word == "" {
		return Usagef("%s needs a command: %s; see keyval %s -h", group, strings.Join(known, ", "), group)
	}
	return Usagef("unknown command \"%s %s\"%s; see keyval %s -h", group, word, CommandMeant(word, known), group)
}

// NoMoreArgs refuses what stands after the one argument of a command, which is a
// what.
func NoMoreArgs(c *cli.Context, what string) error {
	args := c.Args().Slice()
	switch {
	case len(args) < 2:
		return nil
	case strings.HasPrefix(args[1], "-"):
		return Usagef("flags go before the %s: put %s before %s", what, strings.Join(args[1:], " "), args[0])
	}
	return Usagef("unexpected arguments after the %s %s: %s", what, args[0], strings.Join(args[1:], " "))
}

// Wrap fits a text of help into the width of a terminal. Paragraphs are filled, and so are the
// words of an item that stand in a second column. An example is left as it is.
func Wrap(text string) string {
	var b strings.Builder
	lines := strings.Split(text, "\n")
	for len(lines) > 0 {
		n := together(lines)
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

// item is a line with a second column.
var item = regexp.MustCompile(`^ +\S+(?: \S+)*  +`)

// together says how many of the lines, the first of them, are one paragraph or one item.
func together(lines []string) int {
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

// fill has the words of a paragraph or an item on as many lines as they take.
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
