package main

import (
	"context"
	"fmt"
	"os"
	"strings"

	"golang.org/x/tools/go/packages"
)

// typecheck type-checks the program in dir, and all that it imports, for each platform, given
// as OS/ARCH. It finds what a compiler would, in a fraction of the time of a first build.
func (w workspace) typecheck(ctx context.Context, dir string, platforms []string) error {
	for _, platform := range platforms {
		goos, goarch, _ := strings.Cut(platform, "/")
		loaded, err := packages.Load(&packages.Config{
			Context: ctx,
			// NeedSyntax with NeedDeps loads from source, so nothing is compiled.
			Mode: packages.NeedName | packages.NeedImports | packages.NeedDeps | packages.NeedSyntax | packages.NeedTypes | packages.NeedTypesSizes,
			Dir:  w.root,
			Env:  append(os.Environ(), "GOWORK=", "CGO_ENABLED=0", "GOOS="+goos, "GOARCH="+goarch),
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
