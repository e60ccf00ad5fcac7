package main

import (
	"bytes"
	"os"
	"os/exec"
	"strings"
	"testing"
)

func TestManualIsShown(t *testing.T) {
	if _, err := exec.LookPath("man"); err != nil && os.Getenv("KEYVAL_TEST_NO_SKIP") == "" {
		t.Skipf("it shows the manual (package man-db): %v", err)
	}
	page, err := exec.Command("bin/keyval", "__manual").Output()
	if err != nil {
		t.Fatal(err)
	}
	var shown, warned bytes.Buffer
	man := exec.Command("man", "--warnings", "-l", "-")
	man.Stdin, man.Stdout, man.Stderr = bytes.NewReader(page), &shown, &warned
	if err := man.Run(); err != nil || warned.Len() > 0 || !strings.Contains(shown.String(), "replicated key-value store") {
		t.Errorf("got %v, %q and %d bytes", err, &warned, shown.Len())
	}
}
