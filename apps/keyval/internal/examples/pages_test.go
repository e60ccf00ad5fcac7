package examples

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

const root = "../../../../"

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

func TestPagesShowThisPackage(t *testing.T) {
	blocks := goBlocks(t, "docs/recipes.md", "docs/embedding.md")
	for _, name := range glob(t, "*.go") {
		if name == "doc.go" || strings.HasSuffix(name, "_test.go") {
			continue
		}
		code := strings.TrimPrefix(read(t, name), "package examples\n\n")
		if i := slices.Index(blocks, code); i >= 0 {
			blocks = slices.Delete(blocks, i, i+1)
		} else {
			t.Errorf("no page shows the current version of %s", name)
		}
	}
	for _, block := range blocks {
		t.Errorf("no file has this code:\n%s", block)
	}
}

// The modules in examples compile and test their own code.
func TestCustomBackendsShowsTheExamples(t *testing.T) {
	var sources []string
	for _, name := range slices.Concat(glob(t, root+"examples/*/*.go"), glob(t, root+"examples/*/*/*.go")) {
		sources = append(sources, read(t, name))
	}
	for _, block := range goBlocks(t, "docs/custom-backends.md") {
		if !slices.ContainsFunc(sources, func(code string) bool { return strings.Contains(code, block) }) {
			t.Errorf("no file in examples has this code:\n%s", block)
		}
	}
}
