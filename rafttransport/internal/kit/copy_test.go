package kit

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// This package is a copy. The original has the tests.
func TestSameAsOriginal(t *testing.T) {
	if _, err := os.Stat("../../../go.work"); err != nil {
		t.Skip("the original is available only in keyval's repository")
	}
	originals, err := filepath.Glob("../../../logstore/internal/kit/*.go")
	if err != nil || len(originals) == 0 {
		t.Fatalf("found no original files, error %v", err)
	}
	for _, original := range originals {
		name := filepath.Base(original)
		if strings.HasSuffix(name, "_test.go") {
			continue
		}
		want, err := os.ReadFile(original)
		if err != nil {
			t.Fatal(err)
		}
		if got, err := os.ReadFile(name); err != nil || !bytes.Equal(got, want) {
			t.Errorf("%s differs from the original (error %v): run cp logstore/internal/kit/%[1]s rafttransport/internal/kit", name, err)
		}
	}
}
