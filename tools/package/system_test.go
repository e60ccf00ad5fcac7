//go:build linux

package main

import (
	"regexp"
	"testing"
)

// The packages install every file that their units name.
func TestUnitsNameInstalledFiles(t *testing.T) {
	all, err := readTexts("true") // stands in for the program, which prints the manual
	if err != nil {
		t.Fatal(err)
	}
	contents, err := (&release{texts: all}).installed(platform{}, t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	installed := map[string]bool{}
	for _, c := range contents {
		installed[c.Destination] = true
	}
	unit, err := all.packagedUnit()
	if err != nil {
		t.Fatal(err)
	}
	named := regexp.MustCompile(`(?m)^(?:ExecStart=(?:/bin/sh )?|EnvironmentFile=-?)(\S+)`).FindAllStringSubmatch(string(unit)+string(all[backupUnitName]), -1)
	if len(named) != 4 {
		t.Fatalf("got %q, want a program and an environment file for each of two units", named)
	}
	for _, m := range named {
		if !installed[m[1]] {
			t.Errorf("no package installs the file in %s", m[0])
		}
	}
}
