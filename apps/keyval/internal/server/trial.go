package server

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/forkbikash/keyval/apps/keyval/internal/base/backend"
	"github.com/forkbikash/keyval/apps/keyval/internal/base/cmdline"
	"github.com/forkbikash/keyval/apps/keyval/internal/base/shellword"
	"github.com/forkbikash/keyval/apps/keyval/internal/disk/datadir"
	"github.com/forkbikash/keyval/apps/keyval/internal/disk/files"
	"github.com/forkbikash/keyval/apps/keyval/internal/server/rejoin"
	"github.com/forkbikash/keyval/core/tick"
)

// A cluster that one node has founded empty is on trial: it gives way to the node's former cluster. The trial
// ends when an operator shows that the cluster is wanted, by adding a member or restoring a backup.

// trialPeriod is how long a cluster that clients have written to gives way to members without a leader. It
// covers machines that boot together. Later, they are more likely left over from a cluster that was replaced.
const trialPeriod = 10 * time.Minute

const (
	trialName     = "founded"   // holds the trial
	contestedName = "contested" // keeps a node from serving the cluster that it should not have founded
)

// A trial is the record of a cluster that is on trial.
type trial struct {
	ClusterID string    `json:"cluster_id"`
	Began     time.Time `json:"began"`
	Contents  string    `json:"contents"` // before the first request

	Contested bool           `json:"contested,omitempty"`
	Rejoin    *formerCluster `json:"rejoin,omitempty"` // set if no client had written to the contested cluster
}

// contents summarizes what clients can change.
func (s *server) contents() string {
	settings, _ := proto.MarshalOptions{Deterministic: true}.Marshal(s.node.Settings()) // it has only numbers
	quotas, _ := s.node.Quotas()
	return fmt.Sprintf("revision %d, %d leases, %d quotas, %d changes of access, settings %x",
		s.node.Revision(), len(s.node.Leases()), len(quotas), s.node.Access().Changes(), settings)
}

// beginTrial puts a cluster on trial if this node has just founded it alone.
func (s *server) beginTrial(ctx context.Context) error {
	if !s.id.Founding || s.conversion != nil || s.cfg.ForceNewCluster || s.cfg.BootstrapExpect > 1 {
		return nil
	}
	if !s.await(ctx, s.node.CaughtUp) {
		return ctx.Err()
	}
	s.claims.trial = &trial{ClusterID: s.id.ClusterID, Began: time.Now(), Contents: s.contents()}
	return s.saveTrial()
}

func (s *server) saveTrial() error {
	if s.id.Dir == nil {
		return nil
	}
	b, err := json.Marshal(s.claims.trial)
	if err != nil {
		return err
	}
	return files.WriteFile(s.file(trialName), b)
}

func (s *server) file(name string) string { return filepath.Join(s.id.Dir.Path(), name) }

// checkContested resumes a trial, and refuses to start a node that watchClaims has stopped, since supervisors
// restart it. If the operator has deleted the file that says so, the trial is over.
func (s *server) checkContested() error {
	if s.id.Dir == nil {
		return nil
	}
	var t trial
	if b, err := os.ReadFile(s.file(trialName)); err != nil || json.Unmarshal(b, &t) != nil || t.ClusterID != s.id.ClusterID {
		t = trial{}
	}
	why, err := os.ReadFile(s.file(contestedName))
	switch {
	case err == nil:
		return s.contested(string(why), t.Rejoin)
	case !errors.Is(err, fs.ErrNotExist):
		return err
	case t.ClusterID != "" && !t.Contested:
		s.claims.trial = &t
	}
	return nil
}

// watchClaims stops a cluster that is on trial when the node's former cluster calls.
func (s *server) watchClaims(ctx context.Context) {
	t := s.claims.trial
	if t == nil {
		return
	}
	wanted := func() bool { return len(s.node.Cluster().Members) > 1 || s.node.Upload().Restored != 0 }
	var asked *claim
	for running := true; !wanted(); running = tick.Wait(ctx, recordInterval) {
		if !running {
			return
		}
		c := s.claims.latest.Load()
		if c == asked || !s.node.CaughtUp() {
			continue
		}
		asked = c
		f := s.askCaller(ctx, c)
		if f == nil || f.ID != "" && f.ID != c.cluster || ctx.Err() != nil || wanted() {
			continue
		}
		inUse := f.led && f.NodeID == s.id.NodeID // under another id, it may list an earlier node at these addresses
		if f.ID = c.cluster; inUse || time.Since(t.Began) < trialPeriod || s.contents() == t.Contents {
			s.giveWay(c.peer, f)
			return
		}
	}
	if s.id.Dir != nil {
		if err := os.Remove(s.file(trialName)); err != nil {
			s.log.Warn("cannot record that this cluster has grown or was restored", "error", err)
		}
	}
}

// giveWay stops serving, because peer has called for the node's former cluster.
func (s *server) giveWay(peer string, f *formerCluster) {
	why := fmt.Sprintf("this node founded a new cluster, but node %s of cluster %s lists it as a member, so it has probably lost its data", peer, f.ID)
	restart := "-join"
	if !s.mayJoin(f) {
		why = fmt.Sprintf("this node founded a new cluster, but node %s of cluster %s lists a member at its addresses; "+
			"if this is another node, choose another -haddr and -raddr; if it is that member, it has lost its data, and needs %s to rejoin", peer, f.ID, f.idFlag())
		restart = "-join and that id"
	}
	s.node.Halt(errors.New(why)) // no write is acknowledged after the comparison
	t := s.claims.trial
	if t.Contested = true; s.contents() == t.Contents && len(f.RaftAddrs) > 0 {
		t.Rejoin = f
	}
	switch {
	case s.id.Dir != nil:
		err := files.WriteFile(s.file(contestedName), []byte(why))
		if err == nil {
			err = s.saveTrial()
		}
		s.fail(errors.Join(s.contested(why, t.Rejoin), err))
	case t.Rejoin != nil:
		s.fail(s.contested(why, f))
	default: // an exit would lose the writes
		s.log.Error(why, "remedy", "to keep what clients have written to it, "+backupAdvice(s.security.URL(), s.node.Access().Enforced())+"; then restart it with "+restart)
	}
}

// A contestedError ends a node that has given way to its former cluster.
type contestedError struct {
	text   string
	rejoin *formerCluster // nil if the operator must decide
}

func (e *contestedError) Error() string { return e.text }

// contested returns the error that ends the node. former is nil if clients have written to the node.
func (s *server) contested(why string, former *formerCluster) error {
	if s.id.Dir != nil {
		const advice = "%s: mount its disk, if it has one; or else save what clients have written here with keyval log backup -file FILE %s, " +
			"run keyval rejoin -join ADDR %[2]s with the client address of a node of that cluster, and start again; to keep the new cluster, delete %s"
		why = fmt.Sprintf(advice, why, shellword.Quote(s.cfg.Dir), shellword.Quote(s.file(contestedName)))
	}
	if s.isUnnamed() || former != nil && !s.mayJoin(former) {
		return cmdline.Usagef("%s", why) // as for strangerError
	}
	return &contestedError{why, former}
}

// toRejoin returns the cluster that a node rejoins by itself after it has stopped with err, or nil.
func toRejoin(err error) *formerCluster {
	if e, ok := errors.AsType[*contestedError](err); ok {
		return e.rejoin
	}
	return nil
}

// rejoinFormer prepares a stopped node to join f, and returns the configuration to start with. It changes
// nothing until f has a leader.
func rejoinFormer(ctx context.Context, c Config, p backend.Table, log *slog.Logger, f *formerCluster) (_ Config, err error) {
	if c.InMemory() {
		return c.joining(f), nil
	}
	dir, err := datadir.OpenDamaged(c.Dir, false)
	if err != nil {
		return c, err
	}
	defer func() { err = errors.Join(err, dir.Discard()) }()
	log.Warn("this node has founded a cluster by mistake, and no client has written to it: it rejoins its former cluster once that has a leader; if that cluster has lost its quorum for good, run keyval recover on a member that has its data; to keep the new cluster, stop the node and delete the file",
		"cluster", f.ID, "file", filepath.Join(dir.Path(), contestedName))
	c.Systemd.notify("STATUS=waiting for a leader of cluster " + f.ID)
	record := rejoin.Record{HTTPAddrs: f.HTTPAddrs, RaftAddrs: f.RaftAddrs, Link: c.link()}
	for {
		found, err := rejoin.Find(ctx, rejoin.Request{Dir: dir, Record: record, Plugs: p, Token: c.JoinToken})
		switch {
		case rejoin.ClusterLost(err) && tick.Wait(ctx, time.Second):
			continue
		case err != nil:
			return c, err
		case found.Leader.ClusterID != f.ID:
			return c, fmt.Errorf("the leader %s belongs to another cluster, %s", found.Leader.Node.ID, found.Leader.ClusterID)
		case found.NeedsToken():
			return c, errors.New("this node has neither the CA key nor a join token")
		}
		_, err = found.Apply(false)
		return c, err
	}
}
