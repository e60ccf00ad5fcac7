package reference

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// A page is a Markdown document under construction.
type page struct {
	strings.Builder
	prose *prose
	title string
	up    string // the relative path to Dir
}

// printf adds a block.
func (p *page) printf(format string, args ...any) {
	p.WriteString("\n" + fmt.Sprintf(format, args...) + "\n")
}

// table adds a table, without the columns that are empty.
func (p *page) table(head []string, rows [][]string) {
	if len(rows) == 0 {
		return
	}
	lines := make([]string, len(rows)+2)
	for column, name := range head {
		if !slices.ContainsFunc(rows, func(row []string) bool { return row[column] != "" }) {
			continue
		}
		lines[0] += "| " + name + " "
		lines[1] += "|---"
		for i, row := range rows {
			lines[i+2] += "| " + strings.ReplaceAll(row[column], "|", `\|`) + " "
		}
	}
	p.printf("%s|", strings.Join(lines, "|\n"))
}

// prose finds the literals in plain text.
type prose struct{ literal *regexp.Regexp }

func newProse(commands []string) *prose {
	const (
		flag    = `--?[a-z][a-z0-9]*(?:-[a-z0-9]+)*(?:=\w+)?`
		name    = `[A-Za-z]+_\w*(?:=\w+)?|Keyval-[\w-]+|Idempotency-Key` // of a variable, setting, field or header
		url     = `https?://(?:[\w.:/]*\w)?`
		call    = `(?:GET|PUT|POST|PATCH|DELETE) /[\w/]+`
		docPage = `docs/[\w/-]+\.md`
		// An argument differs from the prose after a command by its case or its punctuation.
		argument = url + `|\w+:\d+|[a-z]+\d+\b|` + name + `|[A-Z]{2,}(?:=[A-Z]+)?\b|\d+\b`
		option   = `-o json|-log-store wal|` + flag + `(?: [A-Z]{2,}(?::\d+)?\b)?`
	)
	longestFirst := slices.Clone(commands)
	slices.SortStableFunc(longestFirst, func(a, b string) int { return len(b) - len(a) })
	command := `keyval (?:help client|` + strings.Join(longestFirst, "|") + `|` + option + `)\b(?: (?:` + option + `|` + argument + `|etcd\b))*`
	return &prose{regexp.MustCompile(`(^|[ (])(` + strings.Join([]string{docPage, command, option, name, url, call}, "|") + `)`)}
}

var escaper = strings.NewReplacer(`\`, `\\`, "*", `\*`, "<", `\<`, "`", "\\`", "~", `\~`, "$", `\$`)

// text converts plain text to Markdown: literals become code, and pages become links.
func (p *page) text(plain string) string {
	var b strings.Builder
	end := 0
	for _, m := range p.prose.literal.FindAllStringSubmatchIndex(plain, -1) {
		b.WriteString(escaper.Replace(plain[end:m[4]]))
		literal := plain[m[4]:m[5]]
		if name, ok := strings.CutPrefix(literal, "docs/"); ok {
			fmt.Fprintf(&b, "[%s](%s../%s)", literal, p.up, name)
		} else {
			b.WriteString(code(literal))
		}
		end = m[5]
	}
	return b.String() + escaper.Replace(plain[end:])
}

// sentence is like text, for a phrase without a capital and a period.
func (p *page) sentence(phrase string) string { return capitalize(p.text(phrase)) + "." }

func capitalize(text string) string {
	if text == "" || strings.HasPrefix(text, "etcd") || strings.HasPrefix(text, "keyval") {
		return text
	}
	return strings.ToUpper(text[:1]) + text[1:]
}

func code(text string) string {
	if text == "" {
		return ""
	}
	return "`" + text + "`"
}

func codes(all []string) string { return code(strings.Join(all, "`, `")) }

var notInAnchor = regexp.MustCompile(`[^a-z0-9 _-]`)

// link returns a link to a heading of the same page.
func link(text, heading string) string {
	return fmt.Sprintf("[%s](#%s)", text, strings.ReplaceAll(notInAnchor.ReplaceAllString(strings.ToLower(heading), ""), " ", "-"))
}
