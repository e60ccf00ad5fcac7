// Package guarded starts hashicorp/raft with keyval's guards around its log store and
// its transport, for a program that uses no other part of keyval.
package guarded

import (
	"errors"
	"path/filepath"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"

	"github.com/forkbikash/keyval/logstore"
	logguard "github.com/forkbikash/keyval/storage/guard"
	wireguard "github.com/forkbikash/keyval/transport/guard"
)

// Start is raft.NewRaft with a log in dir. The caller must close the store after it shuts
// Raft down. onFail is called when the log can no longer be written, and should exit.
func Start(c *raft.Config, fsm raft.FSM, snapshots raft.SnapshotStore, t raft.Transport, dir string, onFail func(error)) (*raft.Raft, logstore.Store, error) {
	store, err := logguard.Opener(openBolt, logguard.Options{OnFail: onFail})(dir, logstore.Options{})
	if err != nil {
		return nil, nil, err
	}
	wire, g := wireguard.Wrap(t)
	r, err := raft.NewRaft(c, fsm, g.LogStore(store), g.StableStore(store), snapshots, wire)
	if err != nil {
		return nil, nil, errors.Join(err, store.Close())
	}
	g.Attach(r)
	return r, store, nil
}

// openBolt is what the program did before.
func openBolt(dir string, _ logstore.Options) (logstore.Store, error) {
	return raftboltdb.NewBoltStore(filepath.Join(dir, "raft.db"))
}
