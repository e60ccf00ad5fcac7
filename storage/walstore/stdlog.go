package walstore

import (
	"fmt"
	"log"
	"os"
)

// raft-wal imports capnslog, which redirects the standard logger when it is initialized. Undo that, unless the
// program has already set an output of its own.
func init() {
	if fmt.Sprintf("%T", log.Writer()) == "capnslog.packageWriter" {
		log.SetOutput(os.Stderr)
		log.SetFlags(log.LstdFlags)
	}
}
