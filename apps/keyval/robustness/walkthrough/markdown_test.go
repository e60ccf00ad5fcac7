//go:build linux

package walkthrough

import (
	"bufio"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// root is the repository.
func root(t *testing.T) string {
	t.Helper()
	dir, err := filepath.Abs("../../../..")
	if err != nil {
		t.Fatal(err)
	}
	return dir
}

func read(t *testing.T, name string) string {
	t.Helper()
	b, err := os.ReadFile(filepath.Join(root(t), name))
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}

// manual returns the names of all pages, relative to the root.
func manual(t *testing.T) []string {
	t.Helper()
	return markdown(t, "*.md", "docs/*.md", "docs/reference/*.md", "docs/reference/*/*.md")
}

// markdown returns the names of the files that match the patterns.
func markdown(t *testing.T, patterns ...string) (names []string) {
	t.Helper()
	for _, pattern := range patterns {
		found, err := fs.Glob(os.DirFS(root(t)), pattern)
		if err != nil {
			t.Fatal(err)
		}
		names = append(names, found...)
	}
	if len(names) == 0 {
		t.Fatal("found no pages")
	}
	return names
}

// fence is one fenced block of a Markdown file.
type fence struct {
	language string
	line     int // of its first line
	lines    []string
}

func fences(text string) (all []fence, err error) {
	var open *fence
	scan := bufio.NewScanner(strings.NewReader(text))
	for n := 1; scan.Scan(); n++ {
		line := scan.Text()
		mark, isMark := strings.CutPrefix(line, "```")
		switch {
		case isMark && open == nil:
			open = &fence{language: mark, line: n + 1}
		case isMark && mark == "":
			all, open = append(all, *open), nil
		case isMark:
			return nil, fmt.Errorf("line %d: a block begins within the block of line %d", n, open.line-1)
		case open != nil:
			open.lines = append(open.lines, line)
		case strings.HasPrefix(strings.TrimSpace(line), "```"):
			return nil, fmt.Errorf("line %d: an indented block", n)
		}
	}
	if open != nil {
		return nil, fmt.Errorf("the block of line %d does not end", open.line-1)
	}
	return all, scan.Err()
}

// command is one command of a bash block.
type command struct {
	line    int
	text    string
	want    []string // the expected output; nil if the page shows none
	example bool     // want is a text block, in which the numbers are examples
	machine string   // the machine on which the reader types it; empty for the local one
}

const (
	onMachine = "# on "
	prints    = "# => "
	interrupt = "# Ctrl-C"
	hereEnd   = "END" // the delimiter of a here-document
)

// nodeEvent matches a comment that says what happens to a node.
var nodeEvent = regexp.MustCompile(`^# (\S+) (crashes|exits)$`)

// commands splits a bash block into commands.
func commands(f fence) (all []command, err error) {
	machine, continued, quoting := "", false, false
	for i, line := range f.lines {
		line = strings.TrimSpace(line)
		output, isOutput := strings.CutPrefix(line, prints)
		switch {
		case quoting:
			all[len(all)-1].text += "\n" + f.lines[i] // with its indentation
		case line == "" && !continued:
		case isOutput && len(all) == 0:
			return nil, fmt.Errorf("line %d: output before any command", f.line+i)
		case isOutput:
			last := &all[len(all)-1]
			last.want = append(last.want, output)
		case strings.HasPrefix(line, onMachine):
			machine, _, _ = strings.Cut(strings.TrimPrefix(line, onMachine), ",")
		case strings.HasPrefix(line, "#") && !strings.HasPrefix(line, interrupt) && !nodeEvent.MatchString(line):
		case continued:
			all[len(all)-1].text += " " + strings.TrimSuffix(line, `\`)
		default:
			all = append(all, command{line: f.line + i, text: strings.TrimSpace(strings.TrimSuffix(line, `\`)), machine: machine})
		}
		continued = strings.HasSuffix(line, `\`)
		quoting = quoting && line != hereEnd || strings.HasSuffix(line, "<<"+hereEnd)
	}
	return all, nil
}

// script returns the commands of all bash blocks. A text block that directly follows one is the
// output of its last command.
func script(text string) (all []command, err error) {
	blocks, err := fences(text)
	if err != nil {
		return nil, err
	}
	for i, b := range blocks {
		if b.language != "bash" {
			continue
		}
		some, err := commands(b)
		if err != nil {
			return nil, err
		}
		const between = 3 // the two fences and a blank line
		if i+1 < len(blocks) && blocks[i+1].language == "text" && blocks[i+1].line <= b.line+len(b.lines)+between {
			if len(some) == 0 || some[len(some)-1].want != nil {
				return nil, fmt.Errorf("line %d: output without a command", blocks[i+1].line)
			}
			last := &some[len(some)-1]
			last.want, last.example = blocks[i+1].lines, true
		}
		all = append(all, some...)
	}
	return all, nil
}

var (
	// Column widths depend on the length of the session's addresses.
	columns = regexp.MustCompile(` {2,}`)
	spaces  = regexp.MustCompile(`[ \t]+`)
	// A word with a digit, such as a time, an id or a size, with its unit. An id or a version may lack digits.
	number = regexp.MustCompile(`(\d+T\d+-[A-Z]{6}\b|\w*\d\w*|\b[a-f]{8,}\b|\b[A-Z]{26}\b|\(devel\))([-.,:+]?\w*\d\w*)*(-dirty)?( ?([KMGT]iB|B|[µm]?s|min)\b)?`)
	// These commands also report on the machine and its load, which may even change the leader.
	diagnosis = regexp.MustCompile(`^keyval (doctor|events|members|status)( -| /|$)`)
)

// shows reports whether the page shows got as the command's output.
func (c command) shows(got string) bool {
	plain := func(s string) string {
		if !c.example {
			return columns.ReplaceAllString(s, "  ")
		}
		s = spaces.ReplaceAllString(number.ReplaceAllString(s, "0"), " ")
		return strings.TrimSpace(strings.NewReplacer(" \n ", "\n", " \n", "\n", "\n ", "\n").Replace(s))
	}
	if c.example && diagnosis.MatchString(c.text) && !slices.Contains(c.want, "...") {
		return hasLines(plain(strings.Join(c.want, "\n")), plain(got))
	}
	return matches([]string{plain(strings.Join(c.want, "\n"))}, plain(got))
}

// hasLines reports whether each line of want matches a different line of got, in any order.
func hasLines(want, got string) bool {
	rest := strings.Split(got, "\n")
	for line := range strings.SplitSeq(want, "\n") {
		i := slices.IndexFunc(rest, func(got string) bool { return matches([]string{line}, got) })
		if i < 0 {
			return false
		}
		rest = slices.Delete(rest, i, i+1)
	}
	return true
}

func TestDiagnosisMayHaveMoreLines(t *testing.T) {
	c := command{text: "keyval members", want: []string{"node1  leader", "node2  voter", "node3  voter"}, example: true}
	for got, want := range map[string]bool{
		"node1 voter\nnode2 leader\nnode3 voter\ndisk space is low": true,
		"node1 leader\nnode2 voter\nnode3 nonvoter":                 false,
	} {
		if c.shows(got) != want {
			t.Errorf("shows(%q) = %v, want %v", got, !want, want)
		}
	}
}

// matches reports whether got matches the pattern want.
func matches(want []string, got string) bool {
	parts := strings.Split(strings.Join(want, "\n"), "...")
	if !strings.HasPrefix(got, parts[0]) {
		return false
	}
	got = got[len(parts[0]):]
	for i, part := range parts[1:] {
		if i == len(parts)-2 {
			return strings.HasSuffix(got, part)
		}
		_, after, found := strings.Cut(got, part)
		if !found {
			return false
		}
		got = after
	}
	return got == ""
}

func TestMatches(t *testing.T) {
	for _, c := range []struct {
		want, got string
		match     bool
	}{
		{`{"a":"b"}`, `{"a":"b"}`, true},
		{`{"a":"b"}`, `{"a":"b"} more`, false},
		{`{"a"...}`, `{"a":"b"}`, true},
		{`..."code":"no_leader"}`, `{"status":503,"code":"no_leader"}`, true},
		{`{..."b"...}`, `{"a","b","c"}`, true},
		{`{..."d"...}`, `{"a","b","c"}`, false},
		{`a...a`, `a`, false},
	} {
		if matches([]string{c.want}, c.got) != c.match {
			t.Errorf("%s shown, %s printed: a match is %v, want %v", c.want, c.got, !c.match, c.match)
		}
	}
}

func TestWholeOutput(t *testing.T) {
	all, err := script("```bash\nkeyval put a b\nkeyval usage\n```\n\n```text\nid    3fa9c2d1\nsize  1.2 KiB at 09:41:07\n```\n")
	if err != nil || len(all) != 2 || all[0].want != nil {
		t.Fatalf("got %v, %v, want two commands, and the output of the second", all, err)
	}
	for got, want := range map[string]bool{
		"id  77e0b1aa\nsize   980 B at 17:00:59":       true,
		"id  77e0b1aa\nbytes  980 B at 17:00:59":       false,
		"id  77e0b1aa\nsize   980 B at 17:00:59\nmore": false,
		"id  77e0b1aa": false,
	} {
		if all[1].shows(got) != want {
			t.Errorf("shows(%q) = %v, want %v", got, !want, want)
		}
	}
	all, err = script("```bash\nkeyval status\n```\n\nA file:\n\n```text\nx\n```\n")
	if err != nil || all[0].want != nil {
		t.Errorf("got %v, %v, want no output from a block that follows a paragraph", all, err)
	}
}

func TestCommands(t *testing.T) {
	all, err := fences("text\n```bash\n# on 192.168.0.1\nkeyval -id node1 \\\n  ~/node\n\n# a word\ncurl x\n# => one\n# => two\n# Ctrl-C\n```\n")
	if err != nil || len(all) != 1 {
		t.Fatalf("got blocks %v, %v", all, err)
	}
	got, err := commands(all[0])
	want := []command{
		{line: 4, text: "keyval -id node1 ~/node", machine: "192.168.0.1"},
		{line: 8, text: "curl x", want: []string{"one", "two"}, machine: "192.168.0.1"},
		{line: 11, text: "# Ctrl-C", machine: "192.168.0.1"},
	}
	if err != nil || fmt.Sprint(got) != fmt.Sprint(want) {
		t.Errorf("got %v, %v, want %v", got, err, want)
	}
	for _, bad := range []string{"```bash\nx", "```bash\n```text\n```", " ```bash\n ```"} {
		if _, err := fences(bad); err == nil {
			t.Errorf("%q: got no error", bad)
		}
	}
}
