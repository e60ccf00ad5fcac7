package main

import (
	"bytes"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/mod/modfile"
	"golang.org/x/mod/semver"
)

// imported lists the directories of the modules that users import.
var imported = []string{
	"apps/keyval", "bench", "client", "core", "logstore", "rafttransport", "storage", "storage/sqlitestore", "transport",
}

// requirements returns m's requirements of the workspace's modules.
func (w workspace) requirements(m member) []*modfile.Require {
	return slices.DeleteFunc(slices.Clone(m.file.Require), func(r *modfile.Require) bool { return !w.owns(r.Mod.Path) })
}

// setRequirements sets their versions in the syntax of m's go.mod.
func (w workspace) setRequirements(m member, versions map[string]string) {
	for _, r := range w.requirements(m) {
		r.Syntax.Token[len(r.Syntax.Token)-1] = versions[r.Mod.Path]
	}
}

// versions maps the path of each module that another requires to its version. If the go.mod
// files disagree, as they do after a new requirement, the version in go.work wins.
func (w workspace) versions() map[string]string {
	versions := make(map[string]string)
	for _, m := range w.modules {
		for _, r := range w.requirements(m) {
			if semver.Compare(r.Mod.Version, versions[r.Mod.Path]) > 0 {
				versions[r.Mod.Path] = r.Mod.Version
			}
		}
	}
	for _, r := range w.work.Replace {
		if versions[r.Old.Path] != "" && r.Old.Version != "" {
			versions[r.Old.Path] = r.Old.Version
		}
	}
	return versions
}

// require makes the modules require each other at the version of a release.
func (w workspace) require(version string) error {
	if version == "" || semver.Canonical(version) != version {
		return fmt.Errorf("%q is not a version like v0.1.0", version)
	}
	versions := w.versions()
	for path := range versions {
		versions[path] = version
	}
	return w.setVersions(versions)
}

// setVersions makes every go.mod and go.work agree with versions.
func (w workspace) setVersions(versions map[string]string) error {
	edits, err := w.edits(versions)
	if err != nil {
		return err
	}
	for name, data := range edits {
		if err := os.WriteFile(filepath.Join(w.root, name), data, 0o644); err != nil {
			return err
		}
	}
	return nil
}

// checkVersions fails if a go.mod requires one of our modules that go.work does not locate,
// because the go command would then try to download it.
func (w workspace) checkVersions() error {
	edits, err := w.edits(w.versions())
	if err != nil || len(edits) == 0 {
		return err
	}
	return fmt.Errorf("these files disagree with the others about keyval's own modules: %s",
		strings.Join(slices.Sorted(maps.Keys(edits)), ", "))
}

// edits returns the new contents of each go.mod and go.work that disagrees with versions, by
// its name relative to the root. It reads the files anew.
func (w workspace) edits(versions map[string]string) (map[string][]byte, error) {
	w, err := readWorkspace(w.root)
	if err != nil {
		return nil, err
	}
	edits := make(map[string][]byte)
	edit := func(name string, file *modfile.FileSyntax, change func()) {
		before := modfile.Format(file)
		change()
		if after := modfile.Format(file); !bytes.Equal(before, after) {
			edits[name] = after
		}
	}
	for _, m := range w.modules {
		edit(m.dir+"/go.mod", m.file.Syntax, func() { w.setRequirements(m, versions) })
	}

	// The go command reads the go.mod of a required version even if the module is in the
	// workspace, and it refuses to replace such a module at all versions.
	var lines [][]string
	for _, m := range w.modules {
		if version := versions[m.path()]; version != "" {
			lines = append(lines, []string{m.path(), version, "=>", "./" + m.dir})
		}
	}
	edit("go.work", w.work.Syntax, func() { w.setReplacements(w.work, lines) })
	return edits, nil
}

// setReplacements makes lines the only replace directives for our modules in work.
func (w workspace) setReplacements(work *modfile.WorkFile, lines [][]string) {
	var block *modfile.LineBlock
	ours := func(line *modfile.Line) bool { return w.owns(line.Token[0]) }
	work.Syntax.Stmt = slices.DeleteFunc(work.Syntax.Stmt, func(stmt modfile.Expr) bool {
		line, ok := stmt.(*modfile.Line)
		return ok && line.Token[0] == "replace" && w.owns(line.Token[1])
	})
	for _, stmt := range work.Syntax.Stmt {
		if b, ok := stmt.(*modfile.LineBlock); ok && b.Token[0] == "replace" && slices.ContainsFunc(b.Line, ours) {
			block, b.Line = b, slices.DeleteFunc(b.Line, ours)
		}
	}
	if block == nil && len(lines) > 0 {
		block = &modfile.LineBlock{Token: []string{"replace"}}
		work.Syntax.Stmt = append(work.Syntax.Stmt, block)
	}
	for _, tokens := range lines {
		block.Line = append(block.Line, &modfile.Line{Token: tokens, InBlock: true})
	}
}
