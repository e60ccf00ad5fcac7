package cmdline

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"
)

// Help is a help text. String formats it for a terminal; the manual page and the reference format the
// same blocks in their own ways.
type Help []Block

// A Block is one part of a help text.
type Block struct {
	Kind   Kind
	Text   string // of a paragraph, a heading or an example
	Items  []Item // of a list
	Column int    // where a terminal shows the items' descriptions
	Tight  bool   // a terminal shows no blank line before it
}

// Kind says what a [Block] is.
type Kind int

// The kinds of block.
const (
	KindParagraph Kind = iota
	KindHeading
	KindExample
	KindList
	KindFlags   // a list of flags
	KindScripts // a list whose descriptions are shell commands
)

// An Item is an entry of a list, such as a flag or a command.
type Item struct {
	Tag, Text    string
	Default, Env string // of a flag
}

// The width of a terminal, and the usual columns of descriptions.
const (
	helpWidth     = 80
	FlagColumn    = 27
	CommandColumn = 29
)

// Prose returns the paragraphs of text, which blank lines separate. A terminal keeps their line breaks
// if all lines fit.
func Prose(text string) (h Help) {
	for part := range strings.SplitSeq(strings.Trim(text, "\n"), "\n\n") {
		if part != "" {
			h = append(h, Block{Kind: KindParagraph, Text: part})
		}
	}
	return h
}

// Example returns text that is shown verbatim. Each of its lines is indented by two spaces.
func Example(text string) (h Help) {
	for _, b := range Prose(text) {
		h = append(h, Block{Kind: KindExample, Text: strings.ReplaceAll(strings.TrimPrefix(b.Text, "  "), "\n  ", "\n")})
	}
	return h
}

// List returns a list whose descriptions start at column.
func List(column int, items ...Item) Help {
	return Help{{Kind: KindList, Column: column, Items: items}}
}

// FlagList is like [List], for flags.
func FlagList(column int, items ...Item) Help {
	return Help{{Kind: KindFlags, Column: column, Items: items}}
}

// Section returns body under a heading, or nothing if body is empty.
func Section(heading string, body Help) Help {
	if len(body) == 0 {
		return nil
	}
	return append(Help{{Kind: KindHeading, Text: heading + ":"}}, body...)
}

// HelpFlag is the entry of -h, which is no [Setting].
var HelpFlag = Item{Tag: "-h, -help", Text: "print this text"}

// Items returns the entries of flags.
func Items(flags ...*Setting) (items []Item) {
	for _, s := range flags {
		it := Item{Tag: strings.TrimSpace("-" + s.Name + " " + s.Arg), Text: s.Usage, Default: cmp.Or(s.Shown, s.Default)}
		if !s.NoEnv {
			it.Env = s.Env()
		}
		items = append(items, it)
	}
	return items
}

// FlagSection returns flags under a heading, followed by further entries.
func FlagSection(heading string, flags []*Setting, more ...Item) Help {
	return Section(heading, FlagList(FlagColumn, append(Items(flags...), more...)...))
}

// Description returns the item's text, with a flag's default and variable.
func (it Item) Description() string {
	text := it.Text
	if it.Default != "" {
		text += " (default: " + it.Default + ")"
	}
	if it.Env != "" {
		text += " [" + it.Env + "]"
	}
	return text
}

// Item returns the command's entry in a list of commands.
func (cmd *Command) Item() Item {
	return Item{Tag: strings.Join(strings.Fields("keyval "+cmd.Name+" "+cmd.Args), " "), Text: cmd.Summary}
}

// Help returns the output of keyval NAME -h.
func (cmd *Command) Help() Help {
	if cmd.Layout != nil {
		return cmd.Layout()
	}
	if cmd.Run == nil {
		var items []Item
		for _, sub := range cmd.Subcommands {
			items = append(items, sub.Item())
		}
		return append(Section("Usage", List(CommandColumn, items...)), Block{Text: "keyval " + cmd.Name + " COMMAND -h prints the help for a command.", Tight: true})
	}
	return slices.Concat(
		Prose("keyval "+cmd.Name+": "+cmd.Summary+"."),
		Section("Usage", Example(strings.TrimSpace("keyval "+cmd.Name+" [flags] "+cmd.Args))),
		cmd.About,
		Section("Examples", Example(cmd.Examples)),
		FlagSection("Flags", slices.DeleteFunc(slices.Clone(cmd.Flags), func(s *Setting) bool { return s.Unlisted })),
		Prose(cmd.Footer),
	)
}

// String formats h for a terminal.
func (h Help) String() string {
	var b strings.Builder
	for i, block := range h {
		if i > 0 && h[i-1].Kind != KindHeading && block.Items == nil && !block.Tight {
			b.WriteString("\n")
		}
		switch block.Kind {
		case KindParagraph, KindHeading:
			b.WriteString(wrap("", block.Text, 0))
		case KindExample:
			b.WriteString("  " + strings.ReplaceAll(block.Text, "\n", "\n  ") + "\n")
		case KindList, KindFlags, KindScripts:
			for _, it := range block.Items {
				b.WriteString(it.format(block.Column))
			}
		}
	}
	return b.String()
}

func (it Item) format(column int) string {
	left := "  " + it.Tag
	switch {
	case it.Description() == "":
		return left + "\n"
	case len(left) >= column: // too wide for its column, so it gets its own line
		return left + "\n" + wrap("", it.Description(), column)
	}
	return wrap(left, it.Description(), column)
}

// wrap returns left, and then text from column on. It keeps the line breaks of text if all lines fit.
func wrap(left, text string, column int) string {
	lines := strings.Split(text, "\n")
	if slices.ContainsFunc(lines, func(line string) bool { return column+utf8.RuneCountInString(line) > helpWidth }) {
		lines = fill(text, helpWidth-column)
	}
	return fmt.Sprintf("%-*s%s\n", column, left, strings.Join(lines, "\n"+strings.Repeat(" ", column)))
}

// fill breaks text into lines of at most width.
func fill(text string, width int) (lines []string) {
	for word := range strings.FieldsSeq(text) {
		if last := len(lines) - 1; last >= 0 && len(lines[last])+1+len(word) <= width {
			lines[last] += " " + word
		} else {
			lines = append(lines, word)
		}
	}
	return lines
}

// OneLine joins the lines of a paragraph or a description.
func OneLine(text string) string { return strings.Join(strings.Fields(text), " ") }
