package main

import (
	"os/exec"
	"slices"
	"strings"
	"testing"
)

// layers lists the program's folders from the top down. A package imports only its own folder, and those of
// later layers.
var layers = [][]string{
	{"keyvaltest"},
	{"app", "embedded", "keyvalmetrics"},
	{"internal/cli"},
	{"lab", "internal/server"},
	{"internal/observe", "internal/etcd", "internal/backup", "internal/web"},
	{"plugs", "internal/security"},
	{"internal/disk"},
	{"internal/base"},
}

const program = "github.com/forkbikash/keyval/apps/keyval/"

// folderOf returns the folder of one of the program's packages, and its layer. That is -1 if layers lacks it.
func folderOf(path string) (folder string, layer int) {
	for i, folders := range layers {
		for _, f := range folders {
			if strings.HasPrefix(path+"/", program+f+"/") {
				return f, i
			}
		}
	}
	return "", -1
}

func TestImportsRunOneWay(t *testing.T) {
	out, err := exec.CommandContext(t.Context(), "go", "list", "-f", `{{.ImportPath}} {{join .Imports " "}}`, "./...").Output()
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(out)) {
		paths := slices.DeleteFunc(strings.Fields(line), func(p string) bool { return !strings.HasPrefix(p, program) })
		if !strings.HasPrefix(line, program) || strings.HasPrefix(line, program+"robustness") {
			continue // main, and the tests of whole clusters
		}
		from, above := folderOf(paths[0])
		if above < 0 {
			t.Errorf("%s is in none of the program's folders: see DESIGN.md", paths[0])
		}
		for _, path := range paths[1:] {
			if to, below := folderOf(path); to != from && below <= above {
				t.Errorf("%s imports %s, which is not in a lower layer", paths[0], path)
			}
		}
	}
}

// These libraries are part of what keyval is, and the README names them.
func TestLinksChosenLibraries(t *testing.T) {
	out, err := exec.CommandContext(t.Context(), "go", "list", "-deps", ".").Output()
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"hashicorp/raft", "hashicorp/raft-boltdb/v2", "hashicorp/raft-wal", "cockroachdb/pebble/v2", "urfave/cli/v2"} {
		if !slices.Contains(strings.Fields(string(out)), "github.com/"+name) {
			t.Errorf("the program does not link %s", name)
		}
	}
}
