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

// typecheck type-checks the program with all that it imports, and the workspace's other packages and
// tests, for each platform, given as OS/ARCH. It finds what a compiler would, in a fraction of the time
// of a first build.
func (w workspace) typecheck(ctx context.Context, platforms []string) error {
	for _, platform := range platforms {
		goos, goarch, _ := strings.Cut(platform, "/")
		env := []string{"GOWORK=", "CGO_ENABLED=0", "GOOS=" + goos, "GOARCH=" + goarch}
		program, err := packages.Load(&packages.Config{Context: ctx, Mode: fromSource, Dir: w.root, Env: append(os.Environ(), env...)}, "./apps/keyval")
		if err != nil {
			return fmt.Errorf("%s: %w", platform, err)
		}
		if packages.PrintErrors(program) > 0 {
			return fmt.Errorf("%s: the program does not compile", platform)
		}
		if err := typecheckWithTests(ctx, w.root, "work", env); err != nil {
			return fmt.Errorf("%s: %w", platform, err)
		}
		fmt.Println("ok ", platform)
	}
	return nil
}

// typecheckWithTests type-checks the packages in dir that match pattern, with their quick and long
// tests. It reads only the declarations of packages outside dir. go vet would compile and analyze them all.
func typecheckWithTests(ctx context.Context, dir, pattern string, env []string, buildFlags ...string) error {
	dir, err := filepath.EvalSymlinks(dir)
	if err != nil {
		return err
	}
	loaded, err := packages.Load(&packages.Config{
		Context:    ctx,
		Mode:       fromSource,
		Tests:      true,
		Dir:        dir,
		Env:        append(os.Environ(), env...),
		BuildFlags: append(buildFlags, "-tags=long"),
		ParseFile: func(fset *token.FileSet, name string, src []byte) (*ast.File, error) {
			file, err := parser.ParseFile(fset, name, src, parser.SkipObjectResolution)
			// A test's generated main package is in the build cache, without an extension.
			if err == nil && filepath.Ext(name) == ".go" && !strings.HasPrefix(name, dir+string(filepath.Separator)) {
				dropBodies(file)
			}
			return file, err
		},
	}, pattern)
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
		return errors.New("a package or its tests do not compile")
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
