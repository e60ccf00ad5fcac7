package ports

import (
	"context"
	"errors"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/apps/keyval/internal/base/connqueue"
	"github.com/forkbikash/keyval/apps/keyval/internal/disk/datadir"
	"github.com/forkbikash/keyval/apps/keyval/internal/security/authority"
	"github.com/forkbikash/keyval/apps/keyval/internal/server/membership"
	"github.com/forkbikash/keyval/client/api/pinned"
	"github.com/forkbikash/keyval/core/command"
	pb "github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/node"
	"github.com/forkbikash/keyval/rafttransport"
	"github.com/forkbikash/keyval/storage/memstore"
)

// switchable is a transport that only records its encryption.
type switchable struct {
	*raft.InmemTransport
	encryption rafttransport.Encryption
}

func (s *switchable) SetEncryption(e rafttransport.Encryption) error {
	s.encryption = e
	return nil
}

func (s *switchable) step() pb.Encryption {
	switch e := s.encryption; {
	case e.TLS == nil:
		return plain
	case e.DialPlain:
		return accepted
	case e.AcceptPlain:
		return sent
	}
	return required
}

// loneNode is a cluster of one real node, whose actions a test takes one by one.
type loneNode struct {
	*Security
	t         *testing.T
	dir       string // empty for an in-memory node
	token     pinned.Token
	store     *memstore.Store
	snapshots *node.MemorySnapshots
	transport *switchable
}

// withLoneNode runs test in virtual time, with a node that starts in plaintext.
func withLoneNode(t *testing.T, dir string, test func(*loneNode)) {
	t.Helper()
	withFounder(t, dir, pinned.Token{}, test)
}

// withFounder is withLoneNode for a node that may have a token.
func withFounder(t *testing.T, dir string, token pinned.Token, test func(*loneNode)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(25 * 365 * 24 * time.Hour) // a bubble starts in 2000, before a CA is valid
		n := &loneNode{t: t, dir: dir, token: token, store: memstore.New(), snapshots: new(node.MemorySnapshots)}
		n.start(true)
		defer func() { n.stop() }()
		test(n)
	})
}

func (n *loneNode) must(err error) {
	n.t.Helper()
	if err != nil {
		n.t.Fatal(err)
	}
}

// start calls the methods of Security as package server does.
func (n *loneNode) start(founding bool) {
	n.t.Helper()
	ctx, log := n.t.Context(), slog.New(slog.DiscardHandler)
	var err error
	n.Security, err = Open(Config{
		Secured:   n.token.Secret != "" || n.dir != "" && authority.Folder(datadir.SecurityDir(n.dir)).Exists(),
		JoinToken: n.token, Transport: "tcp", Hosts: []string{"localhost"}, Peers: membership.New(log), Logger: log,
	})
	n.must(err)
	id := Identity{Cluster: "c", ID: "node0", Incarnation: 1, Founding: founding, Stateful: !founding, Dir: n.dir, Store: n.store}
	n.must(n.Load(id, nil))
	n.ConfigureServer(new(http.Server), connqueue.New(nil), nil)
	n.must(n.EnsureCertificate(ctx, id))

	var opened rafttransport.Config
	n.ConfigureTransport(&opened)
	_, inner := raft.NewInmemTransport("node0")
	n.transport = &switchable{inner, rafttransport.Encryption{TLS: opened.TLS}}
	n.must(n.UseTransport(n.transport, id))

	c := node.Config{
		ID: id.ID, RaftAddr: id.ID, ClusterID: id.Cluster, Incarnation: id.Incarnation, Bootstrap: founding,
		Store: n.store, Snapshots: n.snapshots, Transport: n.transport, Logger: log,
	}
	n.ConfigureNode(&c)
	running, err := node.Open(c)
	n.must(err)
	n.must(n.UseNode(running, nil))
	n.must(n.EnableAuth(ctx))
	for !running.CaughtUp() || !running.Recorded() {
		time.Sleep(followEvery)
	}
}

func (n *loneNode) stop() {
	n.t.Helper()
	n.steps.stopRenewal()
	n.must(errors.Join(n.node.Close(), n.Close()))
}

// reach takes actions until the node is at goal, and calls after once for each different action.
func (n *loneNode) reach(goal pb.Encryption, after func(action)) {
	n.t.Helper()
	n.must(n.ca.propose(n.t.Context(), command.EncryptionGoal(goal)))
	var taken []action
	for range 100 {
		now := n.steps.observe()
		a := next(now)
		if a.verb == wait && now.allDone {
			n.checkAt(goal)
			return
		}
		n.must(n.steps.advance(n.t.Context(), now))
		if !slices.Contains(taken, a) && after != nil {
			taken = append(taken, a)
			after(a)
		}
		if step := n.ca.step(); n.transport.step() != step || n.node.Access().Enforced() && step != required {
			n.t.Fatalf("after %+v the transport is at %v, and the state is %+v", a, n.transport.step(), n.steps.observe())
		}
		time.Sleep(followEvery)
	}
	n.t.Fatalf("did not reach %v from %+v", goal, n.steps.observe())
}

func (n *loneNode) checkAt(goal pb.Encryption) {
	n.t.Helper()
	m := n.mode()
	if m.raftPort().step != goal || m.httpPort().step != goal || n.node.State().Encryption().Step != goal {
		n.t.Fatalf("got %+v, want the step %v", n.steps.observe(), goal)
	}
	if got, want := n.node.Access().Enforced(), goal == required; got != want {
		n.t.Errorf("at %v, authentication is required: got %v, want %v", goal, got, want)
	}
	if _, err := os.Stat(n.ca.folder.Key()); (err == nil) != (goal != plain) {
		n.t.Errorf("at %v, the node's key: got %v, want one unless at plain", goal, err)
	}
}

// everyTransition goes once from each step to each other one.
var everyTransition = []pb.Encryption{accepted, plain, sent, plain, required, accepted, sent, accepted, required, sent, required, plain}

func TestNodeReachesEachGoalFromEachStep(t *testing.T) {
	withLoneNode(t, t.TempDir(), func(n *loneNode) {
		for _, goal := range everyTransition {
			n.reach(goal, nil)
		}
	})
}

func TestRestartAfterEachActionKeepsTheStep(t *testing.T) {
	withLoneNode(t, t.TempDir(), func(n *loneNode) {
		for _, goal := range everyTransition {
			n.reach(goal, func(a action) {
				before := n.ca.step()
				n.stop()
				n.start(false)
				if got := n.ca.step(); got != before {
					n.t.Fatalf("a restart after %+v: got the step %v, want %v", a, got, before)
				}
			})
		}
	})
}

// A node that stops in the middle of a step continues at the previous one, and applies it again.
func TestRestartWithinStepRepeatsIt(t *testing.T) {
	withLoneNode(t, t.TempDir(), func(n *loneNode) {
		n.reach(sent, nil)
		n.interruptRequired()
		n.stop()
		n.start(false)
		if got := n.ca.step(); got != sent {
			n.t.Errorf("got the step %v, want %v", got, sent)
		}
		n.reach(required, nil)
	})
}

// interruptRequired makes a node at the step sent fail to apply required, after it has changed its
// connections.
func (n *loneNode) interruptRequired() {
	n.t.Helper()
	n.must(n.ca.propose(n.t.Context(), command.EncryptionGoal(required)))
	n.must(n.steps.advance(n.t.Context(), n.steps.observe()))
	ctx, cancel := context.WithTimeout(n.t.Context(), plainGrace/2)
	defer cancel()
	if err := n.steps.advance(ctx, n.steps.observe()); err == nil || !n.ca.Required() {
		n.t.Fatalf("got %v at %v, want an error at the step required", err, n.ca.step())
	}
}

// The node has the secret of keyval token new, but no other node to form a cluster with.
func TestLoneFounderWithSharedSecretRequiresLogin(t *testing.T) {
	token, err := authority.NewToken()
	if err != nil {
		t.Fatal(err)
	}
	withFounder(t, t.TempDir(), token, func(n *loneNode) {
		if _, err := os.Stat(n.ca.folder.RootToken()); err != nil || !n.node.Access().Enforced() {
			n.t.Errorf("authentication is required: %v; the token of root: %v", n.node.Access().Enforced(), err)
		}
		if !n.ca.folder.Trusts(token.Authority) {
			n.t.Error("the CA is not the one that the secret names")
		}
		if got := n.node.State().Encryption().Step; got != required {
			n.t.Errorf("the first request would see the step %v, want %v", got, required)
		}
	})
}

func TestRetriedStepStillEnablesAuthentication(t *testing.T) {
	withLoneNode(t, t.TempDir(), func(n *loneNode) {
		n.reach(sent, nil)
		n.interruptRequired()
		n.reach(required, nil)
	})
}

func TestStepIsRetriedUntilItIsStored(t *testing.T) {
	withLoneNode(t, t.TempDir(), func(n *loneNode) {
		n.reach(accepted, nil)
		file := filepath.Join(string(n.ca.folder), "progress")
		n.must(errors.Join(os.Remove(file), os.Mkdir(file, 0o700))) // a file cannot replace it
		n.must(n.ca.propose(n.t.Context(), command.EncryptionGoal(sent)))
		n.must(n.steps.advance(n.t.Context(), n.steps.observe()))
		if err := n.steps.advance(n.t.Context(), n.steps.observe()); err == nil {
			n.t.Fatal("the step was stored in place of a directory")
		}
		n.must(os.Remove(file))
		n.reach(sent, nil)
	})
}

// The node is killed after it has deleted the first file, and so restarts in plaintext.
func TestInterruptedReturnToPlaintextRemovesKeys(t *testing.T) {
	withLoneNode(t, t.TempDir(), func(n *loneNode) {
		n.reach(accepted, nil)
		folder := n.ca.folder
		n.must(n.ca.propose(n.t.Context(), command.EncryptionGoal(plain)))
		n.must(n.steps.advance(n.t.Context(), n.steps.observe()))
		n.stop()
		n.must(os.Remove(folder.CA()))
		n.start(false)
		n.reach(plain, nil)
		if files, err := os.ReadDir(string(folder)); !errors.Is(err, os.ErrNotExist) {
			n.t.Errorf("got %v, %v, want no folder", files, err)
		}
	})
}

func TestRetriedReturnToPlaintextRemovesKeys(t *testing.T) {
	withLoneNode(t, t.TempDir(), func(n *loneNode) {
		n.reach(accepted, nil)
		ca := n.ca.folder.CA()
		n.must(errors.Join(os.Remove(ca), os.MkdirAll(filepath.Join(ca, "x"), 0o700))) // it cannot be removed
		n.must(n.ca.propose(n.t.Context(), command.EncryptionGoal(plain)))
		n.must(n.steps.advance(n.t.Context(), n.steps.observe()))
		if err := n.steps.advance(n.t.Context(), n.steps.observe()); err == nil {
			n.t.Fatal("a directory with contents was removed")
		}
		n.must(os.RemoveAll(ca))
		n.reach(plain, nil)
	})
}

// keyval secure -off stops at the step accepted, where clients still trust the old CA.
func TestLeaderWithoutCAKeyReturnsToPlaintext(t *testing.T) {
	withLoneNode(t, t.TempDir(), func(n *loneNode) {
		n.reach(required, nil)
		n.must(os.Remove(filepath.Join(string(n.ca.folder), "ca.key")))
		n.stop()
		n.start(false)
		before := n.node.State().Encryption().Authority
		n.reach(accepted, nil)
		if n.node.State().Encryption().Authority != before {
			n.t.Error("the CA was replaced on the way back")
		}
		n.reach(required, nil) // with a new CA
		n.reach(plain, nil)
	})
}

// Another user must not be able to take the folder's name, and only a folder with a lock file is
// removed after its node was killed.
func TestTemporaryFolderIsKeptUntilTheNodeStops(t *testing.T) {
	tmp := t.TempDir()
	t.Setenv("TMPDIR", tmp)
	withLoneNode(t, "", func(n *loneNode) {
		for _, goal := range []pb.Encryption{accepted, plain, accepted} {
			n.reach(goal, nil)
			if _, err := os.Stat(n.ca.lock.Path()); err != nil || !n.ca.lock.Locked() {
				n.t.Errorf("at %v the folder is not locked: %v", goal, err)
			}
		}
	})
	if left, err := os.ReadDir(tmp); err != nil || len(left) > 0 {
		t.Errorf("the node left %v, %v", left, err)
	}
}

// A former leader still has the key of the CA that it created, after it has accepted its successor's.
func TestKeyOfReplacedCAIsDropped(t *testing.T) {
	withLoneNode(t, t.TempDir(), func(n *loneNode) {
		n.reach(accepted, nil)
		successor, err := authority.New()
		n.must(err)
		other := authority.Folder(t.TempDir())
		n.must(other.Keep(successor))
		n.must(os.WriteFile(n.ca.folder.CA(), []byte(other.AuthoritiesPEM()), 0o600))
		n.must(n.steps.apply(n.t.Context(), action{verb: applyStep, to: n.steps.progress}, successor.Fingerprint()))
		if own, err := n.ca.folder.Authority(); own != nil || err != nil {
			n.t.Errorf("got the key %v and the error %v, want neither", own != nil, err)
		}
	})
}

func TestSecuredNodeWithoutCACertificateDoesNotStart(t *testing.T) {
	withLoneNode(t, t.TempDir(), func(n *loneNode) {
		n.reach(required, nil)
		n.must(os.Remove(n.ca.folder.CA()))
		log := slog.New(slog.DiscardHandler)
		s, err := Open(Config{Peers: membership.New(log), Logger: log})
		n.must(err)
		if err := s.Load(Identity{Stateful: true, Dir: n.dir}, nil); err == nil || !strings.Contains(err.Error(), "ca.crt is missing") {
			n.t.Errorf("got %v, want a refusal to start in plaintext", err)
		}
	})
}

// A member that hears from the leader, but is behind, does not blame a missing leader.
func TestNotCaughtUpNamesTheCause(t *testing.T) {
	for _, c := range []struct {
		hasLeader bool
		err       error
		want      string
	}{
		{true, context.DeadlineExceeded, "node2 is still catching up"},
		{true, node.ErrTooStale, "node2 is still catching up"},
		{false, context.DeadlineExceeded, "cannot reach a leader"},
		{true, errors.New("connection refused"), "cannot reach a leader"},
	} {
		if got := notCaughtUp("node2", c.hasLeader, c.err); !strings.Contains(got.Detail, c.want) || got.Code != "no_leader" {
			t.Errorf("%+v: got %+v", c, got)
		}
	}
}
