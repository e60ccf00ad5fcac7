package session

import (
	"io"
	"path/filepath"
	"testing"

	"github.com/forkbikash/keyval/storage/synctrace"
)

// A power loss leaves either the old backup or the new one.
func TestWriteFileSyncsInOrder(t *testing.T) {
	synctrace.Run(t, `\.tmp$`, func(dir string) {
		s := new(Session)
		s.Stderr = io.Discard
		for range 2 {
			err := s.WriteFile(t.Context(), filepath.Join(dir, "backup"), func(w io.Writer) error {
				_, err := io.WriteString(w, "data")
				return err
			})
			if err != nil {
				t.Fatal(err)
			}
			synctrace.Durable(t, "WriteFile returns")
		}
	})
}
