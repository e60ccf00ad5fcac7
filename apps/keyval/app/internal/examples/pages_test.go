package examples

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

const root = "../../../../../"

func read(t *testing.T, name string) string {
	t.Helper()
	b, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}

func goBlocks(t *testing.T, pages ...string) (blocks []string) {
	t.Helper()
	for _, page := range pages {
		for _, m := range regexp.MustCompile("(?ms)^```go\n(.*?)^```$").FindAllStringSubmatch(read(t, root+page), -1) {
			blocks = append(blocks, m[1])
		}
	}
	if len(blocks) == 0 {
		t.Fatalf("found no Go code in %v", pages)
	}
	return blocks
}

func glob(t *testing.T, pattern string) []string {
	t.Helper()
	names, err := filepath.Glob(pattern)
	if err != nil {
		t.Fatal(err)
	}
	return names
}

// unindent lets a page show a part of a function without its indentation.
func unindent(code string) string {
	return regexp.MustCompile(`(?m)^[ \t]+`).ReplaceAllString(code, "")
}

// inGoGuide reports whether the guide links to the file, or shows all that follows its imports.
func inGoGuide(t *testing.T, name string) bool {
	t.Helper()
	_, code, _ := strings.Cut(read(t, name), "\n)\n\n")
	return slices.Contains(goBlocks(t, "docs/go.md"), code) || strings.Contains(read(t, root+"docs/go.md"), "/examples/"+name+")")
}

func TestGuidesShowTestedCode(t *testing.T) {
	for _, c := range []struct{ page, language, files string }{
		{"docs/go.md", "go", "*.go"},
		{"docs/languages.md", "python", root + "examples/python/*.py"},
		{"docs/languages.md", "js", root + "examples/javascript/*.mjs"},
	} {
		var sources strings.Builder
		for _, name := range glob(t, c.files) {
			sources.WriteString(unindent(read(t, name)))
		}
		blocks := regexp.MustCompile("(?ms)^```"+c.language+"\n(.*?)^```$").FindAllStringSubmatch(read(t, root+c.page), -1)
		if len(blocks) == 0 {
			t.Errorf("found no block of %s in %s", c.language, c.page)
		}
		for _, m := range blocks {
			// Package client tests the first program.
			if !strings.HasPrefix(m[1], "package main\n") && !strings.Contains(sources.String(), unindent(m[1])) {
				t.Errorf("%s shows code that is not in %s:\n%s", c.page, c.files, m[1])
			}
		}
	}
}

// The pages show the files of this package that the Go guide lacks. Their other code is from the
// modules in examples, which compile and test it.
func TestPagesShowThisPackage(t *testing.T) {
	blocks := goBlocks(t, "docs/custom-backends.md", "docs/embedding.md", "bench/README.md")
	for _, name := range glob(t, "*.go") {
		if name == "doc.go" || strings.HasSuffix(name, "_test.go") || inGoGuide(t, name) {
			continue
		}
		code := strings.TrimPrefix(read(t, name), "package examples\n\n")
		if i := slices.Index(blocks, code); i >= 0 {
			blocks = slices.Delete(blocks, i, i+1)
		} else {
			t.Errorf("no page shows the current version of %s", name)
		}
	}
	if !slices.Contains(blocks, read(t, root+"examples/custom-backend/bench_test.go")) {
		t.Error("no page shows the current version of the example's benchmarks")
	}
	var sources []string
	for _, name := range slices.Concat(glob(t, root+"examples/*/*.go"), glob(t, root+"examples/*/*/*.go")) {
		sources = append(sources, read(t, name))
	}
	for _, block := range blocks {
		if !slices.ContainsFunc(sources, func(code string) bool { return strings.Contains(code, block) }) {
			t.Errorf("no file in examples has this code:\n%s", block)
		}
	}
}
