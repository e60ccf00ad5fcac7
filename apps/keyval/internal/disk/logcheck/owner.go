package logcheck

import (
	"crypto/rand"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/apps/keyval/internal/disk/datadir"
	"github.com/forkbikash/keyval/apps/keyval/internal/disk/files"
	"github.com/forkbikash/keyval/logstore"
)

// Keys in the stable store.
const (
	stampKey = "keyval/Owner"
	termKey  = "CurrentTerm" // hashicorp/raft writes it
)

// A stamp identifies a log. The zero value means that it has none.
type stamp struct {
	NodeID      string `json:"node_id"`
	Incarnation uint64 `json:"incarnation,string"`
	ID          string `json:"id"` // tells a lost log from the one that replaced it in a recovery
}

// owner is the contents of owner.json.
type owner struct {
	Log       stamp  `json:"log"`
	ClusterID string `json:"cluster_id"`
	LogDir    string `json:"log_dir"`
}

func ownerFile(dir *datadir.Dir) string { return filepath.Join(dir.Path(), "owner.json") }

// readOwner returns the zero value if the file is missing or damaged.
func readOwner(dir *datadir.Dir) (o owner) {
	if b, err := os.ReadFile(ownerFile(dir)); err != nil || json.Unmarshal(b, &o) != nil {
		return owner{}
	}
	return o
}

func (o owner) appliesTo(m datadir.Marker) bool {
	return o.Log.Incarnation == m.Incarnation && o.ClusterID == m.ClusterID && o.LogDir == m.LogDir
}

func readStamp(store raft.StableStore) (s stamp, err error) {
	b, err := store.Get([]byte(stampKey))
	if err != nil && err.Error() != "not found" { // as hashicorp/raft recognizes a missing key
		return stamp{}, fmt.Errorf("read %s: %w", stampKey, err)
	}
	if json.Unmarshal(b, &s) != nil {
		return stamp{}, nil
	}
	return s, nil
}

// Stamp records that store is the log of the node in dir. Call it after [Check], once the marker has the
// node's incarnation and cluster, and before Raft starts. It can be repeated after a crash.
func Stamp(dir *datadir.Dir, store logstore.Store) error {
	c, err := read(dir, store)
	if err != nil {
		return err
	}
	m := c.marker
	if c.stamp.Incarnation != m.Incarnation {
		c.stamp = stamp{m.NodeID, m.Incarnation, rand.Text()}
		b, err := json.Marshal(c.stamp)
		if err != nil {
			return err
		}
		if err := store.Set([]byte(stampKey), b); err != nil {
			return err
		}
	}
	if c.term < c.snapshotTerm {
		if err := store.SetUint64([]byte(termKey), c.snapshotTerm); err != nil {
			return err
		}
	}
	now := owner{c.stamp, m.ClusterID, m.LogDir}
	if now == c.owner {
		return nil
	}
	b, err := json.MarshalIndent(now, "", "  ")
	if err != nil {
		return err
	}
	return files.WriteFile(ownerFile(dir), append(b, '\n'))
}
