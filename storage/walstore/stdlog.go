package walstore

import (
	"fmt"
	"log" //nolint:depguard // it is restored, not used
	"os"
)

// raft-wal imports capnslog, which redirects the standard logger when it is initialized. Undo that, unless the
// program has already set an output of its own.
func init() { //nolint:gochecknoinits // it undoes another
	if fmt.Sprintf("%T", log.Writer()) == "capnslog.packageWriter" {
		log.SetOutput(os.Stderr)
		log.SetFlags(log.LstdFlags)
	}
}
