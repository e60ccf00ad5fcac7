package certify

import (
	_ "embed"
	"fmt"
	"html"
	"html/template"
	"os"
	"strings"
	"unicode/utf8"

	"github.com/forkbikash/keyval/rafttransport/transporttest"
)

//go:embed page.html
var pageHTML string

var pageTemplate = template.Must(template.New("page").Parse(pageHTML))

// page returns the self-contained index.html.
func (c Card) page() (string, error) {
	type row struct {
		Rule  transporttest.Rule
		Cells []cell
	}
	var rows []row
	for _, rule := range transporttest.Rules() {
		r := row{Rule: rule}
		for _, t := range c.Transports {
			r.Cells = append(r.Cells, cellOf(t.of(rule)))
		}
		rows = append(rows, r)
	}
	type score struct{ Name, Raft, Keyval, Verdict string }
	var scores []score
	for _, r := range c.Transports {
		scores = append(scores, score{r.title(), r.score(true), r.score(false), r.verdict()})
	}
	var b strings.Builder
	err := pageTemplate.Execute(&b, map[string]any{
		"Card": c, "Scores": scores, "Rows": rows,
		"Raft": c.findings(true), "Keyval": c.findings(false), "Unchecked": c.unchecked(),
	})
	return b.String(), err
}

// cell is a verdict in the table of all rules.
type cell struct{ Mark, Class, Title string }

func cellOf(r RuleResult) cell {
	switch r.Outcome {
	case Passed:
		return cell{"✓", "kept", "passed"}
	case Broken:
		return cell{"✗", "broken", r.Why}
	case Unchecked:
		return cell{"?", "unchecked", r.Why}
	}
	return cell{"–", "lacks", "the transport lacks this feature"}
}

const badgeSVG = `<svg xmlns="http://www.w3.org/2000/svg" width="%[1]d" height="20" role="img" aria-label="%[5]s: %[6]s">
<title>%[5]s: %[6]s</title>
<rect width="%[1]d" height="20" rx="3" fill="#444"/>
<path d="M%[2]d 0h%[3]da3 3 0 0 1 3 3v14a3 3 0 0 1-3 3h-%[3]dz" fill="%[4]s"/>
<g fill="#fff" font-family="Verdana,DejaVu Sans,sans-serif" font-size="11">
<text x="6" y="14">%[5]s</text>
<text x="%[7]d" y="14">%[6]s</text>
</g>
</svg>
`

// badge returns a README badge that shows how many of the rules that hashicorp/raft
// relies on pass.
func (r Result) badge() string {
	outcome := r.outcome()
	colour := map[Outcome]string{Passed: "#2a7d2e", Broken: "#b3372b", Unchecked: "#8a6100"}[outcome]
	label, says := "raft transport", r.score(true)+" rules"
	if outcome == Unchecked || r.Stopped != "" {
		says = r.verdict()
	} else if len(r.brokenTLS()) > 0 {
		says = "insecure TLS"
	}
	left, right := textWidth(label), textWidth(says)
	const corner = 3
	return fmt.Sprintf(badgeSVG, left+right, left, right-corner, colour, html.EscapeString(label), html.EscapeString(says), left+corner+corner)
}

// textWidth estimates the width of text at 11 pixels, with a margin on both sides.
func textWidth(text string) int {
	const letter, margins = 7, 12
	return letter*utf8.RuneCountInString(text) + margins
}

// The marker lines that enclose the tables in a Markdown file.
const (
	docsBegin = "<!-- scorecard -->"
	docsEnd   = "<!-- /scorecard -->"
)

// readDocs returns the contents of file, or an error if it lacks the markers.
func readDocs(file string) (string, error) {
	text, err := os.ReadFile(file)
	if err != nil {
		return "", err
	}
	begin, end := strings.Index(string(text), docsBegin), strings.Index(string(text), docsEnd)
	if begin < 0 || end < begin {
		return "", fmt.Errorf("-docs %s: add the lines %s and %s to mark where the tables go", file, docsBegin, docsEnd)
	}
	return string(text), nil
}

// writeDocs inserts the tables into text and writes the result to file.
func writeDocs(file, text string, c Card) error {
	before, rest, _ := strings.Cut(text, docsBegin)
	_, after, _ := strings.Cut(rest, docsEnd)
	return os.WriteFile(file, []byte(before+docsBegin+"\n"+c.markdown()+docsEnd+after), 0o644)
}

// markdown returns a table of all transports and tables of the rules they break.
func (c Card) markdown() string {
	var b strings.Builder
	row(&b, "transport", "Raft's rules", "advice", "verdict")
	b.WriteString("|---|---|---|---|\n")
	for _, r := range c.Transports {
		row(&b, code(r.title()), r.score(true), r.score(false), r.verdict())
	}
	for i, f := range c.unchecked() {
		if i == 0 {
			b.WriteString("\n**Not checked:**\n\n")
		}
		fmt.Fprintf(&b, "- %s in %s: %s\n", code(f.Rule.Name), code(f.Transport), f.Wrong)
	}
	for _, part := range []struct {
		ofRaft bool
		title  string
	}{{true, "Broken rules that Raft relies on"}, {false, "Advice not followed, which Raft does not rely on"}} {
		broken := c.findings(part.ofRaft)
		if len(broken) == 0 {
			continue
		}
		fmt.Fprintf(&b, "\n**%s:**\n\n", part.title)
		row(&b, "rule", "broken by")
		b.WriteString("|---|---|\n")
		for _, rule := range transporttest.Rules() {
			var by []string
			for _, f := range broken {
				if f.Rule.Name == rule.Name {
					by = append(by, code(f.Transport))
				}
			}
			if len(by) > 0 {
				row(&b, code(rule.Name)+": "+escape(rule.Description), strings.Join(by, ", "))
			}
		}
	}
	return b.String()
}

func row(b *strings.Builder, cells ...string) {
	fmt.Fprintf(b, "| %s |\n", strings.Join(cells, " | "))
}

func code(text string) string { return "`" + escape(strings.ReplaceAll(text, "`", "'")) + "`" }

func escape(text string) string { return strings.ReplaceAll(text, "|", `\|`) }
