package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

func TestChart(t *testing.T) {
	const helm = "bin/tools/helm/bin/helm"
	if _, err := os.Stat(helm); err != nil && os.Getenv("KEYVAL_TEST_NO_SKIP") == "" {
		t.Skipf("run make tools-helm: %v", err)
	}
	for _, c := range []struct{ describe, version, tag string }{
		{"v0.2.0", "0.2.0", "0.2.0"},
		{"v0.2.0-rc.1", "0.2.0-rc.1", "0.2.0-rc.1"},
		{"b694278f", "0.0.0+19700101000000.b694278f", "0.0.0-19700101000000.b694278f"},
	} {
		r := release{describe: c.describe, time: time.Unix(0, 0).UTC(), out: t.TempDir()}
		for range 2 { // the second time, there are checksums already
			if err := r.chart("registry.example/keyval"); err != nil {
				t.Fatal(err)
			}
		}
		name := "keyval-" + c.version + ".tgz"
		out, err := exec.Command(helm, "template", filepath.Join(r.out, name), "--set=existingSecret=join,prometheusRule.enabled=true").CombinedOutput()
		for _, want := range []string{`image: "registry.example/keyval:` + c.tag + `"`, "alert: KeyvalNoLeader"} {
			if err != nil || !strings.Contains(string(out), want) {
				t.Errorf("%s: got %v and %.500s, want %s", name, err, out, want)
			}
		}
		sums, err := os.ReadFile(filepath.Join(r.out, "SHA256SUMS"))
		if _, names, _ := strings.Cut(string(sums), "  "); err != nil || names != name+"\n" {
			t.Errorf("got the checksums %q, %v, want only that of %s", sums, err, name)
		}
	}
}
