//go:build linux

package walkthrough

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/forkbikash/keyval/apps/keyval/robustness/internal/harness"
)

// serveHelp is the output of keyval serve -h. A test of the program keeps it current.
const serveHelp = "apps/keyval/internal/cli/testdata/serve.txt"

// Every plug that the program has is in the table of its kind.
func TestBackendsAreDocumented(t *testing.T) {
	help := strings.Join(strings.Fields(read(t, serveHelp)), " ")
	for _, kind := range []struct{ page, heading, says string }{
		{"docs/log-stores.md", "## Log stores", `storage backend for the Raft log: ([a-z, ]+);`},
		{"docs/transports.md", "## Transports", `transport for Raft messages: ([a-z, ]+) \(`},
	} {
		m := regexp.MustCompile(kind.says).FindStringSubmatch(help)
		if m == nil {
			t.Fatalf("the help does not have %s:\n%s", kind.says, help)
		}
		var got []string
		for _, row := range rows(section(t, kind.page, kind.heading)) {
			got = append(got, strings.Trim(row[0], "`"))
		}
		slices.Sort(got)
		want := strings.Split(m[1], ", ")
		slices.Sort(want)
		if !slices.Equal(got, want) {
			t.Errorf("%s: the table has %v, want %v", kind.heading, got, want)
		}
	}
}

// The Go code in the README is part of programs that are compiled.
func TestREADMEShowsCompiledCode(t *testing.T) {
	all, err := fences(read(t, "README.md"))
	if err != nil {
		t.Fatal(err)
	}
	all = slices.DeleteFunc(all, func(f fence) bool { return f.language != "go" })
	sources := []string{"examples/custom-backend/main.go", "examples/embedded/main.go"}
	if len(all) != len(sources) {
		t.Fatalf("the README has %d blocks of Go, want one from each of %v", len(all), sources)
	}
	unindent := strings.NewReplacer("\t", "").Replace
	for i, f := range all {
		if !strings.Contains(unindent(read(t, sources[i])), unindent(strings.Join(f.lines, "\n"))) {
			t.Errorf("README.md:%d: %s does not have this code", f.line, sources[i])
		}
	}
}

// A command outside of a bash block would not be run.
func TestCommandsAreInBashBlocks(t *testing.T) {
	looksRun := regexp.MustCompile(`^\s*(\$ |keyval (-|serve|log|cert|(get|put|del|list|txn|watch|export|import|status|members)\b|[~./])|curl |go (run|install|get|build|test) |make |pkill |rm )`)
	target := regexp.MustCompile("`make ([a-z-]+)`")
	for _, name := range walked(t) {
		text := read(t, name)
		all, err := fences(text)
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		inBash := map[int]bool{}
		for _, f := range all {
			if !slices.Contains([]string{"bash", "go", "js", "json", "mermaid", "nginx", "text", "yaml"}, f.language) {
				t.Errorf("%s:%d: a block of %q: commands go into bash blocks", name, f.line, f.language)
			}
			for i := range f.lines {
				inBash[f.line+i] = f.language == "bash"
			}
		}
		for i, line := range strings.Split(text, "\n") {
			if looksRun.MatchString(line) && !inBash[i+1] {
				t.Errorf("%s:%d: a command that nothing runs: %s", name, i+1, line)
			}
		}
		for _, m := range target.FindAllStringSubmatch(text, -1) {
			run(t, "make", "-n", m[1])
		}
	}
}

// Links within the repository lead somewhere.
func TestLinks(t *testing.T) {
	link := regexp.MustCompile(`\]\(([^)\s]+)\)`)
	for _, name := range markdown(t, "*.md", "*/*.md", "docs/*/*.md", "docs/*/*/*.md") {
		for _, m := range link.FindAllStringSubmatch(read(t, name), -1) {
			if strings.Contains(m[1], "://") {
				continue
			}
			file, anchor, _ := strings.Cut(m[1], "#")
			if file == "" {
				file = name
			} else {
				file = filepath.Join(filepath.Dir(name), file)
			}
			checkLink(t, name, file, anchor)
		}
	}
}

// The pages that the program, the alerts, the chart and the packages name exist.
func TestPrintedAddresses(t *testing.T) {
	found := run(t, "git", "grep", "-oE", `docs/[a-zA-Z/-]+\.md(#[a-z0-9-]+)?`, "--", ":!*.md", ":!*_test.go")
	for line := range strings.Lines(found) {
		name, address, _ := strings.Cut(strings.TrimSpace(line), ":")
		file, anchor, _ := strings.Cut(address, "#")
		checkLink(t, name, file, anchor)
	}
}

func checkLink(t *testing.T, from, file, anchor string) {
	t.Helper()
	if _, err := os.Stat(filepath.Join(root(t), file)); err != nil {
		t.Errorf("%s links to %s: %v", from, file, err)
	} else if anchor != "" && !slices.Contains(anchors(read(t, file)), anchor) {
		t.Errorf("%s links to %s, which has no heading #%s", from, file, anchor)
	}
}

// The tests that SECURITY.md names as proof exist.
func TestSecurityClaimsHaveTests(t *testing.T) {
	defined := run(t, "git", "-C", root(t), "grep", "--untracked", "-ho", "^func Test[A-Za-z0-9]*(", "--", "*_test.go")
	named := regexp.MustCompile("`(Test[A-Za-z0-9]+)`").FindAllStringSubmatch(read(t, "SECURITY.md"), -1)
	if len(named) == 0 {
		t.Fatal("SECURITY.md names no test")
	}
	for _, m := range named {
		if !strings.Contains(defined, "func "+m[1]+"(") {
			t.Errorf("SECURITY.md names %s, which does not exist", m[1])
		}
	}
}

func anchors(text string) (all []string) {
	drop := regexp.MustCompile(`[^a-z0-9 _-]`)
	for line := range strings.Lines(text) {
		if heading, ok := strings.CutPrefix(strings.TrimLeft(line, "#"), " "); ok && line[0] == '#' {
			name := drop.ReplaceAllString(strings.ToLower(strings.TrimSpace(heading)), "")
			all = append(all, strings.ReplaceAll(name, " ", "-"))
		}
	}
	return all
}

// section is what stands under a heading.
func section(t *testing.T, name, heading string) string {
	t.Helper()
	_, after, found := strings.Cut(read(t, name), "\n"+heading+"\n")
	if !found {
		t.Fatalf("%s has no %q", name, heading)
	}
	text, _, _ := strings.Cut(after, "\n## ")
	return text
}

// rows are those of a table, without its heading.
func rows(text string) (all [][]string) {
	heading := true
	for line := range strings.Lines(text) {
		line = strings.TrimSpace(line)
		switch {
		case !strings.HasPrefix(line, "|"):
			heading = true
		case strings.HasPrefix(line, "|---"):
			heading = false
		case !heading:
			var row []string
			for cell := range strings.SplitSeq(strings.Trim(line, "|"), "|") {
				row = append(row, strings.TrimSpace(cell))
			}
			all = append(all, row)
		}
	}
	return all
}

// run runs a command in the root of the repository.
func run(t *testing.T, name string, args ...string) string {
	t.Helper()
	harness.NeedProgram(t, name)
	cmd := exec.CommandContext(t.Context(), name, args...)
	cmd.Dir = root(t)
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%s %s: %v\n%s", name, strings.Join(args, " "), err, out)
	}
	return string(out)
}
