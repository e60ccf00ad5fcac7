package manual

import (
	"fmt"
	"slices"
	"strings"

	"github.com/forkbikash/keyval/apps/keyval/internal/base/cmdline"
)

// A Page is keyval(1).
type Page struct {
	Version string
	Program *cmdline.Command
	Common  cmdline.Help // describes flags that the commands' help texts only name
}

// Roff returns the page in roff format, for man.
func (p Page) Roff() string {
	var b strings.Builder
	fmt.Fprintf(&b, ".TH KEYVAL 1 \"\" \"keyval %s\" \"User Commands\"\n", escape(p.Version))
	b.WriteString(".nh\n.ad l\n") // do not hyphenate variable names
	b.WriteString(".SH NAME\nkeyval \\- a replicated key\\-value store\n.SH DESCRIPTION\n")
	overview := p.Program.Help()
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
	write(&b, p.Common)
	return b.String()
}

type help struct {
	name   string
	blocks cmdline.Help
}

// helps returns the help of each command that has its own.
func (p Page) helps() (all []help) {
	for _, cmd := range p.Program.Subcommands {
		if cmd.Hidden || cmd.Name == "help" {
			continue
		}
		all = append(all, help{"keyval " + cmd.Name, cmd.Help()})
		for _, sub := range cmd.Subcommands {
			if !sub.Hidden && !cmd.SharesHelp(sub) {
				all = append(all, help{"keyval " + sub.Name, sub.Help()})
			}
		}
	}
	return all
}

// commonOf returns what need not be repeated for each command: paragraphs of the overview, and
// flags that most commands have. It also returns those flags as a block.
func commonOf(overview cmdline.Help, helps []help) (common map[cmdline.Item]bool, flags cmdline.Block) {
	common, flags.Kind = map[cmdline.Item]bool{}, cmdline.KindFlags
	for _, b := range overview {
		if b.Kind == cmdline.KindParagraph {
			common[cmdline.Item{Text: b.Text}] = true
		}
	}
	times := map[cmdline.Item]int{}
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
func without(blocks cmdline.Help, common map[cmdline.Item]bool) (left cmdline.Help) {
	for i, b := range blocks {
		if b.Kind == cmdline.KindParagraph && common[cmdline.Item{Text: b.Text}] {
			continue
		}
		b.Items = slices.DeleteFunc(slices.Clone(b.Items), func(it cmdline.Item) bool { return common[it] })
		if b.Items == nil || len(b.Items) > 0 {
			left = append(left, b)
		} else if i > 0 && blocks[i-1].Kind == cmdline.KindHeading {
			left = left[:len(left)-1]
		}
	}
	return left
}

func write(to *strings.Builder, blocks cmdline.Help) {
	for _, b := range blocks {
		writeBlock(to, b)
	}
}

func writeBlock(to *strings.Builder, b cmdline.Block) {
	switch b.Kind {
	case cmdline.KindHeading:
		fmt.Fprintf(to, ".PP\n\\fB%s\\fR\n", escape(b.Text))
	case cmdline.KindParagraph:
		fmt.Fprintf(to, ".PP\n%s\n", escape(cmdline.OneLine(b.Text)))
	case cmdline.KindExample:
		fmt.Fprintf(to, ".PP\n.RS 4\n.nf\n%s\n.fi\n.RE\n", escape(b.Text))
	case cmdline.KindList, cmdline.KindFlags, cmdline.KindScripts:
		for _, it := range b.Items {
			fmt.Fprintf(to, ".TP\n\\fB%s\\fR\n%s\n", escape(it.Tag), escape(cmdline.OneLine(it.Description())))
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
