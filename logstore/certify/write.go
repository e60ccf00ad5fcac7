package certify

import (
	_ "embed"
	"fmt"
	"html"
	"html/template"
	"net/url"
	"slices"
	"strings"

	"github.com/forkbikash/keyval/logstore/internal/kit"
	"github.com/forkbikash/keyval/logstore/logstoretest"
)

//go:embed page.html
var pageText string

//go:embed badge.svg
var badgeText string

// Write writes a card to the directory dir: scorecard.json, a self-contained index.html,
// the benchmark chart speed.svg, and a badge NAME.svg for each store.
func Write(c *logstoretest.Card, dir string) error {
	var doc strings.Builder
	if err := c.JSON(&doc); err != nil {
		return err
	}
	shown := pageOf(c)
	page, err := fill(pageText, shown)
	if err != nil {
		return err
	}
	files := map[string]string{"scorecard.json": doc.String(), "index.html": page}
	if shown.Speeds != "" {
		files["speed.svg"] = string(shown.Speeds)
	}
	for _, v := range c.Stores {
		if files[url.PathEscape(v.Name)+".svg"], err = fill(badgeText, badgeOf(v)); err != nil {
			return err
		}
	}
	return kit.WriteFiles(dir, files)
}

func fill(text string, data any) (string, error) {
	t, err := template.New("").Parse(text)
	if err != nil {
		return "", err
	}
	var b strings.Builder
	err = t.Execute(&b, data)
	return b.String(), err
}

// page is what the template shows.
type page struct {
	*logstoretest.Card
	Rules  []ruleRow
	Speeds template.HTML // a picture
}

// ruleRow is a rule and its result for each store.
type ruleRow struct {
	logstoretest.Rule
	Cells []logstoretest.RuleResult
}

func pageOf(c *logstoretest.Card) page {
	p := page{Card: c, Speeds: template.HTML(chart(c))} //nolint:gosec // names are escaped in it
	for _, r := range logstoretest.Rules() {
		row := ruleRow{Rule: r}
		for _, v := range c.Stores {
			i := slices.IndexFunc(v.Rules, func(found logstoretest.RuleResult) bool { return found.Rule == r.Name })
			if i < 0 {
				row.Cells = append(row.Cells, logstoretest.RuleResult{Outcome: logstoretest.Unchecked})
				continue
			}
			row.Cells = append(row.Cells, v.Rules[i])
		}
		p.Rules = append(p.Rules, row)
	}
	return p
}

// badge has texts, and widths that fit them.
type badge struct {
	Says          string
	Color         string
	Width, Middle int
}

func badgeOf(v logstoretest.Verdict) badge {
	b := badge{Says: "all checks pass", Color: "#2e7d32"}
	switch {
	case len(v.Faults()) > 0:
		b = badge{Says: "faults found", Color: "#b3261e"}
	case !v.MeetsContract():
		b = badge{Says: "not checked", Color: "#8a6100"}
	case v.Volatile:
		b.Says = "passes, but volatile"
	}
	const left, character = 76, 7
	textWidth := character*len(b.Says) + 10
	b.Width, b.Middle = left+textWidth, left+textWidth/2
	return b
}

// chartHead supports both light and dark pages.
const chartHead = `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 %d %d" width="%[1]d" height="%[2]d" role="img" aria-label="How long each log store takes for each operation">
<style>text{font:12px system-ui,sans-serif;fill:#222}.operation{font-weight:600}rect{fill:#4a7ebb}@media(prefers-color-scheme:dark){text{fill:#ddd}}</style>
`

// chart draws a bar for each store and operation, proportional to its time. It returns ""
// if nothing was measured.
func chart(c *logstoretest.Card) string {
	const (
		width, names, values = 720, 130, 130
		line, bar            = 18, 12
	)
	operations := c.Operations()
	if len(operations) == 0 {
		return ""
	}
	var b strings.Builder
	y := 0
	for _, o := range operations {
		y += line + bar/2
		fmt.Fprintf(&b, `<text class="operation" x="0" y="%d">%s</text>`+"\n", y-bar/2, html.EscapeString(o))
		slowest := 0.0
		for _, v := range c.Stores {
			s, _ := v.SpeedOf(o)
			slowest = max(slowest, s.Ratio)
		}
		for _, v := range c.Stores {
			s, ok := v.SpeedOf(o)
			if !ok {
				continue
			}
			long := max(1, s.Ratio/slowest*(width-names-values))
			fmt.Fprintf(&b, `<text x="0" y="%d">%s</text><rect x="%d" y="%d" width="%.0f" height="%d"/><text x="%.0f" y="%d">%s</text>`+"\n",
				y+bar-2, html.EscapeString(v.Name), names, y, long, bar, names+long+6, y+bar-2, s)
			y += line
		}
	}
	return fmt.Sprintf(chartHead, width, y) + b.String() + "</svg>\n"
}
