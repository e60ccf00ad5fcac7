//go:build long

package program_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	own "github.com/forkbikash/keyval/apps/keyval/internal/security/authority"
)

// saveNewSecret makes a secret of keyval token new the cluster's join token.
func (o *ownCluster) saveNewSecret() {
	o.t.Helper()
	secret, err := own.NewToken()
	if err != nil {
		o.t.Fatal(err)
	}
	o.save(secret)
}

// awaitReason waits until keyval ready, run in home, fails with want.
func (n *node) awaitReason(home, want string) {
	n.c.t.Helper()
	await(n.c.t, "the reason of "+n.ID, func() error {
		if got := runIn(n.c.t, home, "ready", "-haddr", n.HTTP); got.code != 1 || !strings.Contains(got.stderr, want) {
			return fmt.Errorf("got %+v, want exit code 1 and %q", got, want)
		}
		return nil
	})
}

func TestWrongSecretIsCorrected(t *testing.T) {
	t.Parallel()
	o := newOwnCluster(t, fast...)
	o.saveNewSecret()
	wrong := filepath.Join(o.dir, "wrong.token")
	if err := os.Rename(o.join, wrong); err != nil {
		t.Fatal(err)
	}
	o.saveNewSecret()
	founder, other := o.node(), o.node()
	together := []string{"-bootstrap-expect=2", "-join", founder.HTTP + "," + other.HTTP, "-join-token-file"}
	founder.flags, other.flags = together, together
	for n, file := range map[*node]string{founder: wrong, other: o.join} {
		if err := n.launch(file); err != nil {
			t.Fatal(err)
		}
	}
	for _, n := range o.nodes {
		n.awaitReason(o.dir, "the secrets differ")
	}
	kill9(founder)
	founder.start(o.join)
	o.login(founder)
	o.oneCluster()
	founder.put("user1", "batman")

	// A member keeps its keys and data, whatever secret it gets.
	keys := func() string {
		return readFile(t, filepath.Join(founder.security(), "ca.key")) + readFile(t, own.Folder(founder.security()).Key())
	}
	before := keys()
	kill9(founder)
	founder.start(wrong)
	o.awaitKey("user1", "batman", o.nodes...)
	if keys() != before {
		t.Error("a member replaced its keys")
	}
}

func TestRevokedSecretIsReplacedByToken(t *testing.T) {
	t.Parallel()
	o := newOwnCluster(t)
	o.saveNewSecret()
	first := o.node()
	first.start("-join-token-file", o.join)
	o.login(first)
	await(t, "the rotation", func() error {
		if got := run(t, "cert", "rotate", "-endpoints", first.HTTP, first.Dir); got.code != 0 {
			return fmt.Errorf("got %+v", got)
		}
		return nil
	})
	o.login(first)
	late := o.node("-join", first.HTTP, "-join-token-file", o.join)
	if err := late.tryStart(); err == nil || !strings.Contains(late.Stderr.String(), "create a token with keyval token join") {
		t.Fatalf("with the revoked secret: got %v and %s", err, late.Stderr.String())
	}
	o.admit(first, 0)
	late.start()
	o.members(o.nodes...)
}

func TestReasonsWithoutQuorum(t *testing.T) {
	t.Parallel()
	o := newOwnCluster(t, fast...)
	o.saveNewSecret()
	survivor := o.node("-join-token-file", o.join)
	survivor.start()
	o.login(survivor)
	lost := o.node("-join-token-file", o.join, "-join", survivor.HTTP)
	lost.start()
	o.members(o.nodes...)
	home := t.TempDir()
	if got := runIn(t, home, "login", "-token-file", own.Folder(survivor.security()).RootToken(), "https://"+survivor.HTTP); got.code != 0 {
		t.Fatalf("log in: %+v", got)
	}
	kill9(lost)
	survivor.awaitReason(home, "leader")
	survivor.awaitReason(t.TempDir(), "it tells only users why")
	// After a restart, only its log says that a login is required.
	kill9(survivor)
	survivor.start()
	survivor.awaitReason(t.TempDir(), "it tells only users why")
	survivor.awaitReason(home, "leader")

	// The node that is down comes first, and must not hide the survivor's answer.
	for _, flags := range [][]string{{"-bootstrap-expect=3"}, nil} {
		empty := o.node("-join-token-file", o.join, "-join", lost.HTTP+","+survivor.HTTP)
		if err := empty.launch(flags...); err != nil {
			t.Fatal(err)
		}
		empty.awaitReason(home, "an empty node cannot restore a lost quorum")
		kill9(empty)
	}
}

// Replacements that are started before keyval recover have never been members of the old cluster.
func TestEarlyReplacementsJoinRecoveredCluster(t *testing.T) {
	t.Parallel()
	o := newOwnCluster(t, fast...)
	o.saveNewSecret()
	survivor := o.node("-join-token-file", o.join)
	survivor.start()
	o.login(survivor)
	waits := o.node("-join-token-file", o.join, "-join", survivor.HTTP)
	waits.start()
	o.members(o.nodes...)
	survivor.put("user1", "batman")
	kill9(waits)
	waits.wipe()
	restarts := o.node()
	for _, n := range []*node{waits, restarts} {
		n.flags = []string{"-join-token-file", o.join, "-bootstrap-expect=3", "-join", survivor.HTTP + "," + waits.HTTP + "," + restarts.HTTP}
		if err := n.launch(); err != nil {
			t.Fatal(err)
		}
	}
	home := t.TempDir()
	for _, n := range []*node{waits, restarts} {
		n.awaitReason(home, "an empty node cannot restore a lost quorum")
	}
	kill9(survivor)
	waits.awaitReason(home, "connection refused") // and not the other replacement's reason
	kill9(restarts)

	if got := run(t, "recover", survivor.Dir); got.code != 0 {
		t.Fatalf("recover: %+v", got)
	}
	survivor.start()
	restarts.start()
	o.members(o.nodes...)
	o.awaitKey("user1", "batman", o.nodes...)
}
