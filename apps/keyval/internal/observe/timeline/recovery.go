package timeline

import (
	"fmt"
	"log/slog"
	"time"

	"github.com/forkbikash/keyval/client/api"
)

// RecordRecovery adds to the records in dir that a stopped node became the only member of a new
// cluster, which continues from a revision. No log entry tells that. A failure is only logged.
func RecordRecovery(dir, nodeID, clusterID string, revision uint64, log *slog.Logger) {
	var r Recorder
	r.Load(nodeID, dir, log) // dates a crash of the last run, before there is a later event
	r.mu.Lock()
	r.add(api.TimelineEvent{
		At: time.Now(), Kind: api.KindRestore, Severity: warning, Node: nodeID,
		Message: fmt.Sprintf("%s was recovered at revision %d as the only member of the new cluster %s", nodeID, revision, clusterID),
	})
	r.mu.Unlock()
	r.save()
}
