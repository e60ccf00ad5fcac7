package manual

import (
	"fmt"
	"slices"
	"strings"
)

// A Page is keyval(1).
type Page struct {
	Version  string
	Overview string // what the program prints as its help
	Commands []Command
}

// A Command is a part of the page.
type Command struct {
	Name string
	Help string // what it prints; if it is that of the command before, the two have one part
}

// Roff returns the page for man.
func (p Page) Roff() string {
	var b strings.Builder
	fmt.Fprintf(&b, ".TH KEYVAL 1 \"\" \"keyval %s\" \"User Commands\"\n", escape(p.Version))
	b.WriteString(".nh\n.ad l\n") // names of variables stay whole
	b.WriteString(".SH NAME\nkeyval \\- a replicated key\\-value store\n.SH DESCRIPTION\n")
	overview := parse(p.Overview)
	write(&b, overview)
	b.WriteString(".SH COMMANDS\n")
	helps := p.helps()
	common, all := commonOf(overview, helps)
	for _, h := range helps {
		fmt.Fprintf(&b, ".SS %s\n", escape(h.name))
		write(&b, without(h.blocks, common))
	}
	b.WriteString(".SH COMMON FLAGS\nCommands that connect to a cluster also accept these flags.\n")
	all.write(&b)
	return b.String()
}

type help struct {
	name   string
	blocks []block
}

// helps are those of the commands that have one of their own.
func (p Page) helps() (all []help) {
	before := ""
	for _, c := range p.Commands {
		if c.Help != before {
			all = append(all, help{c.Name, parse(c.Help)})
		}
		before = c.Help
	}
	return all
}

// commonOf returns what need not be repeated for each command: flags that most of them have, which
// are also in flags, and text that stands in the overview.
func commonOf(overview []block, helps []help) (common map[item]bool, flags block) {
	common, flags.kind = map[item]bool{}, items
	for _, b := range overview {
		if b.kind == paragraph {
			common[item{text: b.text}] = true
		}
	}
	times := map[item]int{}
	for _, h := range helps {
		for _, b := range h.blocks {
			for _, it := range b.items {
				if times[it]++; times[it] == len(helps)/2+1 {
					common[it] = true
					flags.items = append(flags.items, it)
				}
			}
		}
	}
	return common, flags
}

// without leaves out what is common, and headings that nothing stands below then.
func without(blocks []block, common map[item]bool) (left []block) {
	for i, b := range blocks {
		if b.kind == paragraph && common[item{text: b.text}] {
			continue
		}
		b.items = slices.DeleteFunc(slices.Clone(b.items), func(it item) bool { return common[it] })
		if b.kind != items || len(b.items) > 0 {
			left = append(left, b)
		} else if i > 0 && blocks[i-1].kind == heading {
			left = left[:len(left)-1]
		}
	}
	return left
}

func write(to *strings.Builder, blocks []block) {
	for _, b := range blocks {
		b.write(to)
	}
}

func (b block) write(to *strings.Builder) {
	switch b.kind {
	case heading:
		fmt.Fprintf(to, ".PP\n\\fB%s\\fR\n", escape(b.text))
	case paragraph:
		fmt.Fprintf(to, ".PP\n%s\n", escape(b.text))
	case example:
		fmt.Fprintf(to, ".PP\n.RS 4\n.nf\n%s\n.fi\n.RE\n", escape(strings.Join(b.lines, "\n")))
	case items:
		for _, it := range b.items {
			fmt.Fprintf(to, ".TP\n\\fB%s\\fR\n%s\n", escape(it.tag), escape(it.text))
		}
	}
}

// escape has text shown as it is: a line that begins with a dot would be an instruction, and a
// dash be printed as one that no shell takes.
func escape(text string) string {
	lines := strings.Split(strings.NewReplacer(`\`, `\e`, "-", `\-`).Replace(text), "\n")
	for i, line := range lines {
		if strings.HasPrefix(line, ".") || strings.HasPrefix(line, "'") {
			lines[i] = `\&` + line
		}
	}
	return strings.Join(lines, "\n")
}
