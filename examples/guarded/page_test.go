package guarded_test

import (
	"bytes"
	"os"
	"testing"
)

// The page shows the code of this package, from Start on.
func TestPage(t *testing.T) {
	code, err := os.ReadFile("guarded.go")
	if err != nil {
		t.Fatal(err)
	}
	page, err := os.ReadFile("../../docs/custom-backends.md")
	if err != nil {
		t.Fatal(err)
	}
	if start := bytes.Index(code, []byte("func Start")); start < 0 || !bytes.Contains(page, code[start:]) {
		t.Error("docs/custom-backends.md shows other code than guarded.go")
	}
}
