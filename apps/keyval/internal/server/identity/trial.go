package identity

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/forkbikash/keyval/apps/keyval/internal/base/cmdline"
	"github.com/forkbikash/keyval/apps/keyval/internal/base/shellword"
	"github.com/forkbikash/keyval/apps/keyval/internal/disk/files"
	"github.com/forkbikash/keyval/core/tick"
)

// A cluster that one node has founded empty is on trial: it gives way to the node's former cluster. The trial
// ends when an operator shows that the cluster is wanted, by adding a member or restoring a backup.

// trialPeriod is how long a cluster that clients have written to gives way to members without a leader. It
// covers machines that boot together. Later, they are more likely left over from a cluster that was replaced.
const trialPeriod = 10 * time.Minute

// The files of a trial, in the data directory.
const (
	trialName     = "founded"   // holds the trial
	ContestedName = "contested" // keeps a node from serving the cluster that it should not have founded
)

// A trial is the record of a cluster that is on trial.
type trial struct {
	ClusterID string    `json:"cluster_id"`
	Began     time.Time `json:"began"`
	Contents  string    `json:"contents"` // before the first request

	Contested bool           `json:"contested,omitempty"`
	Rejoin    *FormerCluster `json:"rejoin,omitempty"` // set if no client had written to the contested cluster
}

// contents summarizes what clients can change.
func (m *Manager) contents() string {
	state := m.node.State()
	settings, _ := proto.MarshalOptions{Deterministic: true}.Marshal(state.Settings()) // it has only numbers
	quotas, _ := state.Quotas()
	return fmt.Sprintf("revision %d, %d leases, %d quotas, %d changes of access, settings %x",
		state.Revision(), len(state.Leases()), len(quotas), m.node.Access().Changes(), settings)
}

// BeginTrial puts a cluster on trial if this node has just founded it alone.
func (m *Manager) BeginTrial(ctx context.Context) error {
	empty, alone := !m.cfg.Converts && !m.cfg.ForceNewCluster, m.cfg.BootstrapExpect < 2
	if onTrial := m.self.Founding && empty && alone; !onTrial {
		return nil
	}
	if !m.Await(ctx, m.node.CaughtUp) {
		return ctx.Err()
	}
	m.trial = &trial{ClusterID: m.self.ClusterID, Began: time.Now(), Contents: m.contents()}
	return m.saveTrial()
}

func (m *Manager) saveTrial() error {
	if m.self.Dir == nil {
		return nil
	}
	b, err := json.Marshal(m.trial)
	if err != nil {
		return err
	}
	return files.WriteFile(m.file(trialName), b)
}

func (m *Manager) file(name string) string { return filepath.Join(m.self.Dir.Path(), name) }

// checkContested resumes a trial, and refuses to start a node that watchClaims has stopped, since supervisors
// restart it. If the operator has deleted the file that says so, the trial is over.
func (m *Manager) checkContested() error {
	if m.self.Dir == nil {
		return nil
	}
	var t trial
	if b, err := os.ReadFile(m.file(trialName)); err != nil || json.Unmarshal(b, &t) != nil || t.ClusterID != m.self.ClusterID {
		t = trial{}
	}
	why, err := os.ReadFile(m.file(ContestedName))
	switch {
	case err == nil:
		return m.contested(string(why), t.Rejoin)
	case !errors.Is(err, fs.ErrNotExist):
		return err
	case t.ClusterID != "" && !t.Contested:
		m.trial = &t
	}
	return nil
}

// watchClaims stops a cluster that is on trial when the node's former cluster calls.
func (m *Manager) watchClaims(ctx context.Context) {
	t := m.trial
	if t == nil {
		return
	}
	wanted := func() bool { return len(m.node.Cluster().Members) > 1 || m.node.State().Upload().Restored != 0 }
	var asked *claim
	for running := true; !wanted(); running = tick.Wait(ctx, recordInterval) {
		if !running {
			return
		}
		c := m.claim.Load()
		if c == asked || !m.node.CaughtUp() {
			continue
		}
		asked = c
		f := m.askCaller(ctx, c)
		confirmed := f != nil && cmp.Or(f.ID, c.cluster) == c.cluster
		if over := ctx.Err() != nil || wanted(); !confirmed || over {
			continue
		}
		inUse := f.led && f.NodeID == m.self.NodeID // under another id, it may list an earlier node at these addresses
		unproven := time.Since(t.Began) < trialPeriod || m.contents() == t.Contents
		if f.ID = c.cluster; inUse || unproven {
			m.giveWay(c.peer, f)
			return
		}
	}
	if m.self.Dir != nil {
		if err := os.Remove(m.file(trialName)); err != nil {
			m.log.Warn("cannot record that this cluster has grown or was restored", "error", err)
		}
	}
}

// giveWay stops serving, because peer has called for the node's former cluster.
func (m *Manager) giveWay(peer string, f *FormerCluster) {
	why := fmt.Sprintf("this node founded a new cluster, but node %s of cluster %s lists it as a member, so it has probably lost its data", peer, f.ID)
	restart := "-join"
	if !m.mayJoin(f) {
		why = fmt.Sprintf("this node founded a new cluster, but node %s of cluster %s lists a member at its addresses; "+
			"if this is another node, choose another -haddr and -raddr; if it is that member, it has lost its data, and needs %s to rejoin", peer, f.ID, f.idFlag())
		restart = "-join and that id"
	}
	m.node.Halt(errors.New(why)) // no write is acknowledged after the comparison
	t := m.trial
	if t.Contested = true; m.contents() == t.Contents && len(f.RaftAddrs) > 0 {
		t.Rejoin = f
	}
	switch {
	case m.self.Dir != nil:
		err := files.WriteFile(m.file(ContestedName), []byte(why))
		if err == nil {
			err = m.saveTrial()
		}
		m.host.Fail(errors.Join(m.contested(why, t.Rejoin), err))
	case t.Rejoin != nil:
		m.host.Fail(m.contested(why, f))
	default: // an exit would lose the writes
		m.log.Error(why, "remedy", "to keep what clients have written to it, "+backupAdvice(m.host.URL(), m.node.Access().Enforced())+"; then restart it with "+restart)
	}
}

// A contestedError ends a node that has given way to its former cluster.
type contestedError struct {
	text   string
	rejoin *FormerCluster // nil if the operator must decide
}

func (e *contestedError) Error() string { return e.text }

// contested returns the error that ends the node. former is nil if clients have written to the node.
func (m *Manager) contested(why string, former *FormerCluster) error {
	if m.self.Dir != nil {
		const advice = "%s: mount its disk, if it has one; or else save what clients have written here with keyval log backup -file FILE %s, " +
			"run keyval rejoin -join ADDR %[2]s with the client address of a node of that cluster, and start again; to keep the new cluster, delete %s"
		why = fmt.Sprintf(advice, why, shellword.Quote(m.cfg.Dir), shellword.Quote(m.file(ContestedName)))
	}
	if needsID := m.isUnnamed() || former != nil && !m.mayJoin(former); needsID {
		return cmdline.Usagef("%s", why) // as for unnamedError
	}
	return &contestedError{why, former}
}

// ToRejoin returns the cluster that a node rejoins by itself after it has stopped with err, or nil.
func ToRejoin(err error) *FormerCluster {
	if e, ok := errors.AsType[*contestedError](err); ok {
		return e.rejoin
	}
	return nil
}
