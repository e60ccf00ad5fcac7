package members

import (
	"testing"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/core/command"
	"github.com/forkbikash/keyval/core/fsm"
	"github.com/forkbikash/keyval/core/internal/format"
)

// versionLog is the log of a cluster that writes a given format version, and has only the server a.
type versionLog struct {
	Log
	version uint32
}

func (l versionLog) Version() uint32            { return l.version }
func (versionLog) State() *fsm.State            { return fsm.New() }
func (versionLog) Configuration() []raft.Server { return []raft.Server{{ID: "a", Address: "a"}} }

func TestRecordsAndAddressesNeedTheirVersion(t *testing.T) {
	for version := uint32(8); version <= command.Version; version++ {
		mg := New(Config{}, versionLog{version: version}, nil, nil)
		m := mg.newRecord(Request{ID: "b", RaftAddr: "b", PeerURLs: "http://b"}, nil)
		if listed := m.GetEtcdId() != 0 && len(m.GetPeerUrls()) > 0; listed != (version >= 9) || format.Since(m) > version {
			t.Errorf("version %d: got the record %v, want an id and URLs from version 9 on", version, m)
		}
		if got := mg.entryFor("b", "a"); (got != "a") != (version >= 10) {
			t.Errorf("version %d: got the address %q, want it marked as shared from version 10 on", version, got)
		}
	}
}
