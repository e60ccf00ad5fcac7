package manual

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/forkbikash/keyval/apps/keyval/internal/cli/cliapp"
)

// A Page is keyval(1). The page of urfave/cli would lack descriptions, arguments and variables.
type Page struct {
	Version string
	Program *cli.Command
	Common  *cli.Command // describes the flags that the help of each command omits
}

// Roff returns the page in roff format, for man.
func (p Page) Roff() string {
	var b roff
	fmt.Fprintf(&b.Builder, ".TH KEYVAL 1 \"\" \"keyval %s\" \"User Commands\"\n", escape(p.Version))
	b.WriteString(".nh\n.ad l\n") // do not hyphenate variable names
	b.WriteString(".SH NAME\nkeyval \\- a replicated key\\-value store\n.SH DESCRIPTION\n")
	b.text(p.Program.Usage)
	b.commands(p.Program.VisibleCommands())
	b.text(p.Program.Description)
	b.WriteString(".SH COMMANDS\n")
	for _, parent := range p.Program.VisibleCommands() {
		for _, cmd := range slices.Insert(parent.VisibleCommands(), 0, parent) {
			b.command(cmd)
		}
	}
	b.WriteString(".SH COMMON FLAGS\nCommands that connect to a cluster also accept these flags.\n")
	b.flags(p.Common)
	b.text(p.Common.Description)
	return b.String()
}

type roff struct{ strings.Builder }

func (b *roff) heading(text string)   { fmt.Fprintf(&b.Builder, ".PP\n\\fB%s\\fR\n", escape(text)) }
func (b *roff) paragraph(text string) { fmt.Fprintf(&b.Builder, ".PP\n%s\n", escape(text)) }
func (b *roff) example(text string) {
	fmt.Fprintf(&b.Builder, ".PP\n.RS 4\n.nf\n%s\n.fi\n.RE\n", escape(text))
}

func (b *roff) item(tag, text string) {
	fmt.Fprintf(&b.Builder, ".TP\n\\fB%s\\fR\n%s\n", escape(tag), escape(text))
}

func (b *roff) command(cmd *cli.Command) {
	fmt.Fprintf(&b.Builder, ".SS %s\n", escape(cmd.HelpName))
	b.paragraph(cmd.HelpName + ": " + cmd.Usage + ".")
	b.heading("Usage:")
	if cmd.Action != nil {
		b.example(cliapp.Synopsis(cmd))
	}
	b.commands(cmd.VisibleCommands())
	b.text(cmd.Description)
	b.flags(cmd)
}

func (b *roff) commands(all []*cli.Command) {
	for i, cmd := range all {
		if cmd.Category != "" && (i == 0 || cmd.Category != all[i-1].Category) {
			b.heading(cmd.Category + ":")
		}
		b.item(cliapp.Tag(cmd), cmd.Usage)
	}
}

func (b *roff) flags(cmd *cli.Command) {
	all := cliapp.Settings(cmd.VisibleFlags())
	for i, f := range all {
		if i == 0 || f.Category != all[i-1].Category {
			b.heading(cmp.Or(f.Category, "Flags") + ":")
		}
		b.item(f.Tag(), f.Description())
	}
}

func (b *roff) text(description string) {
	for _, block := range cliapp.Blocks(description) {
		switch {
		case block.Items != nil:
			for _, item := range block.Items {
				b.item(item.Tag, item.Text)
			}
		case block.IsExample:
			b.example(block.Text)
		case block.IsHeading():
			b.heading(block.Text)
		default:
			b.paragraph(block.Text)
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
