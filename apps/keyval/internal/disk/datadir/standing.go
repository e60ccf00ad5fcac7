package datadir

import (
	"encoding/json"
	"os"
)

// A Standing is the part of [PeersFile] that says whose data the directory holds. Package rejoin writes
// that file, and owns the rest of it.
type Standing struct {
	ClusterID string `json:"cluster_id"`
	NodeID    string `json:"node_id"`
	// Incarnation is the one that had caught up when it wrote the file. Earlier releases omit it.
	Incarnation uint64 `json:"incarnation,string,omitempty"`
	// Rejoining means that the node's data was set aside, and that it may only join ClusterID.
	Rejoining bool `json:"rejoining,omitempty"`
}

// ReadStanding returns the standing in a data directory. It is empty if the file is damaged or missing.
func ReadStanding(dir string) Standing {
	var s Standing
	if b, err := os.ReadFile(PeersFile(dir)); err != nil || json.Unmarshal(b, &s) != nil {
		return Standing{}
	}
	return s
}
