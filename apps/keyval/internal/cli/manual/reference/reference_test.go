//go:build !windows

package reference_test

import (
	"flag"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/forkbikash/keyval/apps/keyval/app"
	"github.com/forkbikash/keyval/apps/keyval/internal/cli/manual/reference"
)

var update = flag.Bool("update", false, "rewrite the generated pages of docs/reference")

// The generated pages are current. Windows is left out because it has another default log store.
func TestReference(t *testing.T) {
	const top = "../../../../../.."
	repo := os.DirFS(top)
	pages, err := reference.Pages(repo, func(args ...string) string {
		var stdout, stderr strings.Builder
		if code := app.Run(t.Context(), app.Builtin(), append([]string{"keyval"}, args...), &stdout, &stderr); code != 0 {
			t.Fatalf("keyval %s: exit code %d: %s", strings.Join(args, " "), code, &stderr)
		}
		return stdout.String()
	})
	if err != nil {
		t.Fatal(err)
	}
	for name, want := range pages {
		got, _ := fs.ReadFile(repo, name) // a missing page differs too
		switch {
		case string(got) == want:
		case !*update:
			t.Errorf("%s is out of date: run make reference", name)
		default:
			if err := os.WriteFile(filepath.Join(top, name), []byte(want), 0o644); err != nil {
				t.Error(err)
			}
		}
	}
	commands, _ := fs.Glob(repo, reference.Dir+"/commands/*.md") // the pattern is valid
	for _, name := range commands {
		if pages[name] == "" {
			t.Errorf("%s describes no command: delete it", name)
		}
	}
}
