//go:build linux

package main

import (
	"os"
	"regexp"
	"strings"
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
	var units []byte
	for _, c := range contents {
		if strings.HasSuffix(c.Destination, ".service") {
			unit, err := os.ReadFile(c.Source)
			if err != nil {
				t.Fatal(err)
			}
			units = append(units, unit...)
		}
	}
	named := regexp.MustCompile(`(?m)^(?:ExecStart=(?:/bin/sh )?|EnvironmentFile=-?)(\S+)`).FindAllStringSubmatch(string(units), -1)
	if len(named) != 8 {
		t.Fatalf("got %q, want a program and an environment file for each of four units", named)
	}
	for _, m := range named {
		if !installed[m[1]] {
			t.Errorf("no package installs the file in %s", m[0])
		}
	}
}
