package manual

import (
	"strings"
)

// A block is a run of lines between blank lines or changes of indentation.
type block struct {
	kind  kind
	text  string   // of a heading or a paragraph
	lines []string // of an example, verbatim
	items []item
}

type kind int

const (
	paragraph kind = iota
	heading
	example
	items
)

// An item is a flag or a command, and its description.
type item struct{ tag, text string }

// parse splits a help text into paragraphs, headings that end with a colon, and indented blocks,
// which are two-column lists or examples.
func parse(help string) (all []block) {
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
			all = append(all, block{kind: heading, text: part[0]})
		default:
			all = append(all, block{kind: paragraph, text: strings.Join(part, " ")})
		}
	}
	return all
}

func parseIndented(lines []string) block {
	b := block{kind: example}
	for _, line := range lines {
		line = strings.TrimPrefix(line, "  ")
		b.lines = append(b.lines, line)
		left, right, columns := strings.Cut(strings.TrimSpace(line), "  ")
		switch continues := strings.HasPrefix(line, "   "); {
		case continues && len(b.items) > 0:
			last := &b.items[len(b.items)-1]
			last.text = strings.TrimSpace(last.text + " " + strings.TrimSpace(line))
			b.kind = items
		default:
			b.items = append(b.items, item{left, strings.TrimSpace(right)})
			if columns {
				b.kind = items
			}
		}
	}
	if b.kind == example {
		b.items = nil
	}
	return b
}
