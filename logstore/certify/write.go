package certify

import (
	_ "embed"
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
// and a badge NAME.svg for each store.
func Write(c *logstoretest.Card, dir string) error {
	var doc strings.Builder
	if err := c.JSON(&doc); err != nil {
		return err
	}
	page, err := fill(pageText, pageOf(c))
	if err != nil {
		return err
	}
	files := map[string]string{"scorecard.json": doc.String(), "index.html": page}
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
	Rules []ruleRow
}

// ruleRow is a rule and its result for each store.
type ruleRow struct {
	logstoretest.Rule
	Cells []logstoretest.RuleResult
}

func pageOf(c *logstoretest.Card) page {
	p := page{Card: c}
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
