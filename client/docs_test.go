package client_test

import (
	"errors"
	"io/fs"
	"os"
	"regexp"
	"strings"
	"testing"
)

// The program at the top of docs/go.md is Example_quickStart, so it compiles.
func TestQuickStartMatchesDocs(t *testing.T) {
	page, err := os.ReadFile("../docs/go.md")
	if errors.Is(err, fs.ErrNotExist) {
		t.Skip("the module is outside its repository")
	}
	if err != nil {
		t.Fatal(err)
	}
	example, err := os.ReadFile("example_quickstart_test.go")
	if err != nil {
		t.Fatal(err)
	}
	want := regexp.MustCompile(`(?m)^//.*\n`).ReplaceAllString(string(example), "")
	want = strings.NewReplacer("package client_test", "package main", "Example_quickStart", "main").Replace(want)
	if !strings.Contains(string(page), "```go\n"+want+"```") {
		t.Errorf("docs/go.md does not show this program:\n%s", want)
	}
}
