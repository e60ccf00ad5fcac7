package objectstore

import (
	"strings"
	"testing"

	"github.com/forkbikash/keyval/storage/synctrace"
)

func TestDirectorySyncsInOrder(t *testing.T) {
	synctrace.Run(t, `~\d+$`, func(dir string) {
		for _, name := range []string{"cluster/folder/first", "cluster/folder/second"} {
			if err := directory(dir).Put(t.Context(), name, strings.NewReader("data"), 4); err != nil {
				t.Fatal(err)
			}
			synctrace.Durable(t, "Put returns")
		}
	})
}
