package datadir

import (
	"encoding/json"
	"os"
	"path/filepath"

	"github.com/forkbikash/keyval/apps/keyval/internal/disk/files"
)

// A Recovery says from which log entry a node was made the only member of a new cluster. If several nodes
// were recovered, it shows which one had the newest data.
type Recovery struct {
	ClusterID string `json:"cluster_id"` // the new one
	Index     uint64 `json:"index"`
	Term      uint64 `json:"term"`
}

func recoveryFile(dir *Dir) string { return filepath.Join(dir.Path(), "recovered") }

// Write stores r in dir.
func (r Recovery) Write(dir *Dir) error {
	b, err := json.Marshal(r)
	if err != nil {
		return err
	}
	return files.WriteFile(recoveryFile(dir), b)
}

// ReadRecovery reports whether the cluster of the node in dir was recovered from that node. dir may be nil.
func ReadRecovery(dir *Dir) (r Recovery, recovered bool) {
	if dir == nil {
		return r, false
	}
	b, err := os.ReadFile(recoveryFile(dir))
	return r, err == nil && json.Unmarshal(b, &r) == nil && r.ClusterID == dir.Marker().ClusterID
}
