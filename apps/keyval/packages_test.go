package main

import (
	"go/parser"
	"go/token"
	"io/fs"
	"maps"
	"os"
	"path"
	"slices"
	"strings"
	"testing"
)

// importablePackages returns the directories of the repository's packages that other programs can
// import, in order.
func importablePackages(t *testing.T) []string {
	t.Helper()
	repo := os.DirFS("../..")
	found := map[string]bool{}
	err := fs.WalkDir(repo, ".", func(name string, d fs.DirEntry, err error) error {
		if err != nil || name == "." {
			return err
		}
		if d.IsDir() {
			if name == "bin" || d.Name() == "internal" || d.Name() == "testdata" || d.Name() == "node_modules" || d.Name()[0] == '.' {
				return fs.SkipDir
			}
			return nil
		}
		if path.Ext(name) != ".go" || strings.HasSuffix(name, "_test.go") {
			return nil
		}
		f, err := parser.ParseFile(token.NewFileSet(), "../../"+name, nil, parser.PackageClauseOnly)
		if err == nil && f.Name.Name != "main" {
			found[path.Dir(name)] = true
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return slices.Sorted(maps.Keys(found))
}

func readFile(t *testing.T, name string) string {
	t.Helper()
	b, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}

// An importable package must stay compatible for good, so adding one has to be deliberate.
func TestNewPackagesAreInternal(t *testing.T) {
	const list = "testdata/packages.txt"
	allowed, found := strings.Fields(readFile(t, list)), importablePackages(t)
	for _, dir := range found {
		if !slices.Contains(allowed, dir) {
			t.Errorf("%s is a new importable package: move it under internal/, or add it to %s if users or another module need it", dir, list)
		}
	}
	for _, dir := range allowed {
		if !slices.Contains(found, dir) {
			t.Errorf("%s lists %s, which does not exist: released packages must stay importable", list, dir)
		}
	}
}

func TestIndexListsEveryPackage(t *testing.T) {
	doc := readFile(t, "doc.go")
	for _, dir := range importablePackages(t) {
		if parent, name := path.Split(dir); parent == "apps/keyval/" && !strings.Contains(doc, "//   - "+name+": ") {
			t.Errorf("the index in doc.go lacks the package %s", name)
		}
	}
}
