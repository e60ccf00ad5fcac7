//go:build !windows

package reference_test

import (
	"flag"
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"github.com/forkbikash/keyval/apps/keyval/internal/cli"
	"github.com/forkbikash/keyval/apps/keyval/internal/cli/manual/reference"
	"github.com/forkbikash/keyval/apps/keyval/plugs"
)

var update = flag.Bool("update", false, "rewrite the generated pages of docs/reference")

// The generated pages are current. Windows is left out because it has another default log store.
func TestReference(t *testing.T) {
	const top = "../../../../../.."
	repo := os.DirFS(top)
	pages, err := reference.Pages(repo, cli.Commands(plugs.Builtin()))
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
