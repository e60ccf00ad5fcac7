package files

import (
	"fmt"
	"os"
)

// SameDir returns a function that fails unless dir is still the directory that it is now. If dir cannot
// be found now, the function never fails. It keeps a node from writing into the place of a data directory
// that has vanished, in the time before it notices that and halts.
func SameDir(dir string) func() error {
	first, unknown := os.Stat(dir)
	return func() error {
		now, err := os.Stat(dir)
		switch {
		case unknown != nil:
			return nil //nolint:nilerr // there is nothing to compare with
		case err == nil && !os.SameFile(first, now):
			return fmt.Errorf("%s was replaced", dir)
		}
		return err
	}
}
