package manual

import (
	"fmt"
	"slices"
	"strings"

	"github.com/forkbikash/keyval/apps/keyval/internal/cli/manual/helptext"
)

// A Page is keyval(1).
type Page struct {
	Version  string
	Overview string // the program's help text
	Commands []Command
	Common   string // describes flags that the commands' help texts only name
}

// A Command is a section of the page.
type Command struct {
	Name string
	Help string // its help text; consecutive commands with the same text share a section
}

// Roff returns the page in roff format, for man.
func (p Page) Roff() string {
	var b strings.Builder
	fmt.Fprintf(&b, ".TH KEYVAL 1 \"\" \"keyval %s\" \"User Commands\"\n", escape(p.Version))
	b.WriteString(".nh\n.ad l\n") // do not hyphenate variable names
	b.WriteString(".SH NAME\nkeyval \\- a replicated key\\-value store\n.SH DESCRIPTION\n")
	overview := helptext.Parse(p.Overview)
	write(&b, overview)
	b.WriteString(".SH COMMANDS\n")
	helps := p.helps()
	common, all := commonOf(overview, helps)
	for _, h := range helps {
		fmt.Fprintf(&b, ".SS %s\n", escape(h.name))
		write(&b, without(h.blocks, common))
	}
	b.WriteString(".SH COMMON FLAGS\nCommands that connect to a cluster also accept these flags.\n")
	writeBlock(&b, all)
	write(&b, helptext.Parse(p.Common))
	return b.String()
}

type help struct {
	name   string
	blocks []helptext.Block
}

// helps returns the parsed help of each command, skipping consecutive duplicates.
func (p Page) helps() (all []help) {
	before := ""
	for _, c := range p.Commands {
		if c.Help != before {
			all = append(all, help{c.Name, helptext.Parse(c.Help)})
		}
		before = c.Help
	}
	return all
}

// commonOf returns what need not be repeated for each command: paragraphs of the overview, and
// flags that most commands have. It also returns those flags as a block.
func commonOf(overview []helptext.Block, helps []help) (common map[helptext.Item]bool, flags helptext.Block) {
	common, flags.Kind = map[helptext.Item]bool{}, helptext.Items
	for _, b := range overview {
		if b.Kind == helptext.Paragraph {
			common[helptext.Item{Text: b.Text}] = true
		}
	}
	times := map[helptext.Item]int{}
	for _, h := range helps {
		for _, b := range h.blocks {
			for _, it := range b.Items {
				if times[it]++; times[it] == len(helps)/2+1 {
					common[it] = true
					flags.Items = append(flags.Items, it)
				}
			}
		}
	}
	return common, flags
}

// without removes common items, and headings that are left empty.
func without(blocks []helptext.Block, common map[helptext.Item]bool) (left []helptext.Block) {
	for i, b := range blocks {
		if b.Kind == helptext.Paragraph && common[helptext.Item{Text: b.Text}] {
			continue
		}
		b.Items = slices.DeleteFunc(slices.Clone(b.Items), func(it helptext.Item) bool { return common[it] })
		if b.Kind != helptext.Items || len(b.Items) > 0 {
			left = append(left, b)
		} else if i > 0 && blocks[i-1].Kind == helptext.Heading {
			left = left[:len(left)-1]
		}
	}
	return left
}

func write(to *strings.Builder, blocks []helptext.Block) {
	for _, b := range blocks {
		writeBlock(to, b)
	}
}

func writeBlock(to *strings.Builder, b helptext.Block) {
	switch b.Kind {
	case helptext.Heading:
		fmt.Fprintf(to, ".PP\n\\fB%s\\fR\n", escape(b.Text))
	case helptext.Paragraph:
		fmt.Fprintf(to, ".PP\n%s\n", escape(b.Text))
	case helptext.Example:
		fmt.Fprintf(to, ".PP\n.RS 4\n.nf\n%s\n.fi\n.RE\n", escape(strings.Join(b.Lines, "\n")))
	case helptext.Items:
		for _, it := range b.Items {
			fmt.Fprintf(to, ".TP\n\\fB%s\\fR\n%s\n", escape(it.Tag), escape(it.Text))
		}
	}
}

// escape makes roff print text literally. Otherwise a line that starts with a dot would be a
// request, and a dash would be printed as a hyphen that shells do not accept.
func escape(text string) string {
	lines := strings.Split(strings.NewReplacer(`\`, `\e`, "-", `\-`).Replace(text), "\n")
	for i, line := range lines {
		if strings.HasPrefix(line, ".") || strings.HasPrefix(line, "'") {
			lines[i] = `\&` + line
		}
	}
	return strings.Join(lines, "\n")
}
