// Package helptext splits the help text of a command into blocks, from which the manual page and
// the reference are generated.
package helptext

import (
	"regexp"
	"strings"
)

// A Block is a run of lines between blank lines or changes of indentation.
type Block struct {
	Kind  Kind
	Text  string   // of a heading or a paragraph
	Lines []string // of an example, verbatim
	Items []Item
}

// Kind says which field of a [Block] holds its content.
type Kind int

// The kinds of block.
const (
	Paragraph Kind = iota
	Heading
	Example
	Items
)

// An Item is a flag or a command, and its description.
type Item struct{ Tag, Text string }

// Parse splits a help text into paragraphs, headings that end with a colon, and indented blocks,
// which are two-column lists or examples.
func Parse(help string) (all []Block) {
	lines := strings.Split(strings.TrimSpace(help), "\n")
	for i := 0; i < len(lines); {
		if lines[i] == "" {
			i++
			continue
		}
		indented := strings.HasPrefix(lines[i], " ")
		end := i + 1
		for end < len(lines) && lines[end] != "" && strings.HasPrefix(lines[end], " ") == indented {
			end++
		}
		part := lines[i:end]
		i = end
		switch {
		case indented:
			all = append(all, parseIndented(part))
		case len(part) == 1 && strings.HasSuffix(part[0], ":") && end < len(lines) && strings.HasPrefix(lines[end], " "):
			all = append(all, Block{Kind: Heading, Text: part[0]})
		default:
			all = append(all, Block{Kind: Paragraph, Text: strings.Join(part, " ")})
		}
	}
	return all
}

// firstColumn matches what precedes the second column of a list: a tag and a gap, or an indentation
// that is deeper than that of an example's continued line. A comment is not a second column.
var firstColumn = regexp.MustCompile(`^(  [^\s#]\S*(?: \S+)*  +| {9,})[^\s#]`)

func parseIndented(lines []string) Block {
	for _, line := range lines {
		if m := firstColumn.FindStringSubmatch(line); m != nil {
			return Block{Kind: Items, Items: parseItems(lines, len(m[1]))}
		}
	}
	b := Block{Kind: Example}
	for _, line := range lines {
		b.Lines = append(b.Lines, strings.TrimPrefix(line, "  "))
	}
	return b
}

func parseItems(lines []string, column int) (items []Item) {
	for _, line := range lines {
		text := strings.TrimSpace(line)
		if strings.HasPrefix(line, "     ") && len(items) > 0 {
			last := &items[len(items)-1]
			last.Text = strings.TrimSpace(last.Text + " " + text)
			continue
		}
		tag, text, gap := strings.Cut(text, "  ")
		// A tag that fills its column is followed by a single space. A longer one goes on with
		// placeholders, which are not in lower case.
		if !gap && len(line) > column+1 && line[column-1] == ' ' && !placeholders.MatchString(line[column:]) {
			tag, text = strings.TrimSpace(line[:column]), line[column:]
		}
		items = append(items, Item{tag, strings.TrimSpace(text)})
	}
	return items
}

var placeholders = regexp.MustCompile(`^(?:\[flags\]|-\S+|[^a-z])*$`)
