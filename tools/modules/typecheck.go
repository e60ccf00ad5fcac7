package main

import (
	"context"
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/tools/go/packages"
)

// NeedSyntax with NeedDeps loads from source, so nothing is compiled.
const fromSource = packages.NeedName | packages.NeedImports | packages.NeedDeps | packages.NeedSyntax | packages.NeedTypes | packages.NeedTypesSizes

// typecheck type-checks the program in dir, and all that it imports, for each platform, given
// as OS/ARCH. It finds what a compiler would, in a fraction of the time of a first build.
func (w workspace) typecheck(ctx context.Context, dir string, platforms []string) error {
	for _, platform := range platforms {
		goos, goarch, _ := strings.Cut(platform, "/")
		loaded, err := packages.Load(&packages.Config{
			Context: ctx,
			Mode:    fromSource,
			Dir:     w.root,
			Env:     append(os.Environ(), "GOWORK=", "CGO_ENABLED=0", "GOOS="+goos, "GOARCH="+goarch),
		}, "./"+dir)
		if err != nil {
			return fmt.Errorf("%s: %w", platform, err)
		}
		if n := packages.PrintErrors(loaded); n > 0 {
			return fmt.Errorf("%s: %s does not compile", platform, dir)
		}
		fmt.Printf("ok  %s on %s\n", dir, platform)
	}
	return nil
}

// typecheckTests type-checks m's packages with their tests, against the versions in modFile. It reads
// only the declarations of other modules. go vet would compile and analyze them all, and make lint
// already runs it in the workspace.
func (w workspace) typecheckTests(ctx context.Context, m member, modFile string) error {
	dir, err := filepath.EvalSymlinks(filepath.Join(w.root, m.dir))
	if err != nil {
		return err
	}
	loaded, err := packages.Load(&packages.Config{
		Context:    ctx,
		Mode:       fromSource,
		Tests:      true,
		Dir:        dir,
		Env:        append(os.Environ(), "GOWORK=off"),
		BuildFlags: []string{"-tags=long", "-modfile=" + modFile},
		ParseFile: func(fset *token.FileSet, name string, src []byte) (*ast.File, error) {
			file, err := parser.ParseFile(fset, name, src, parser.SkipObjectResolution)
			// A test's generated main package is in the build cache, without an extension.
			if err == nil && filepath.Ext(name) == ".go" && !strings.HasPrefix(name, dir+string(filepath.Separator)) {
				dropBodies(file)
			}
			return file, err
		},
	}, "./...")
	if err != nil {
		return err
	}
	failed := false
	for p := range packages.Postorder(loaded) {
		for _, e := range p.Errors {
			// Without the bodies, other modules have type errors, such as unused imports.
			if e.Kind != packages.TypeError || slices.Contains(loaded, p) {
				fmt.Fprintln(os.Stderr, e)
				failed = true
			}
		}
	}
	if failed {
		return errors.New("the tests do not compile")
	}
	return nil
}

func dropBodies(file *ast.File) {
	for _, decl := range file.Decls {
		if f, ok := decl.(*ast.FuncDecl); ok {
			f.Body = nil
		}
	}
}
