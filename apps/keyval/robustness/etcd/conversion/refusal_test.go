//go:build linux && long

package conversion

import (
	"context"
	"errors"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"go.etcd.io/bbolt"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"

	"github.com/forkbikash/keyval/apps/keyval/robustness/internal/harness"
)

// newest returns the last release, for tests that do not depend on it.
func newest(t *testing.T) release {
	t.Helper()
	all := releases(t)
	return all[len(all)-1]
}

func (c *cluster) mustPut(m *member, key string) {
	c.await(m, "it takes a write", func(ctx context.Context) error {
		_, err := pb.NewKVClient(m.Conn).Put(ctx, &pb.PutRequest{Key: []byte(key)})
		return err
	})
}

func (c *cluster) wantProblem(keyval string, m *member, want string, args ...string) {
	c.t.Helper()
	if report, ok := c.check(keyval, m, args...); ok || !strings.Contains(report, want) {
		c.t.Errorf("the check says\n%s\nwant the problem %q", report, want)
	}
}

// With one member lost, only the newer of the others can continue alone.
func TestForceOnOlderMember(t *testing.T) {
	harness.SkipInCI(t)
	t.Parallel()
	keyval, c := harness.Program(t), newCluster(t, newest(t), 1)
	older, newer, lost := c.members[0], c.members[1], c.members[2]
	older.stop(true)
	c.mustPut(newer, "acknowledged")
	c.wantProblem(keyval, newer, "member "+older.ID+" does not answer")
	c.wantProblem(keyval, older, "etcd still runs at")
	newer.stop(true)
	lost.stop(true)

	const force = "--force-new-cluster"
	before, want := c.files(), "member "+newer.ID+" has newer data"
	c.wantProblem(keyval, older, want, force, "--other-data-dirs", newer.Dir)
	c.runKeyval(keyval, newer)
	c.await(newer, "it waits", func(context.Context) error { return newer.last.Says("there is no cluster yet") })
	c.runKeyval(keyval, older, force)
	c.awaitRefusal(want, older, newer)
	c.wantFiles(before, "the refusal")

	c.runKeyval(keyval, newer, force)
	if s := c.read(newer, nil); s.keys != 1 {
		t.Errorf("got %q, want the acknowledged key", s.lines)
	}
	c.runKeyval(keyval, older, force)
	c.awaitRefusal(newer.ID+" already leads", older)

	if out, err := exec.CommandContext(t.Context(), keyval, "rejoin", "-yes", "-join", newer.HTTP, older.Dir).CombinedOutput(); err != nil {
		t.Fatalf("rejoin: %v\n%s", err, out)
	}
	c.runKeyval(keyval, older)
	if s := c.read(older, nil); s.keys != 1 {
		t.Errorf("after rejoining: got %q, want the acknowledged key", s.lines)
	}
}

// A member that has been converted may have newer writes, even if it has lost its quorum.
func TestForceBesideConvertedMember(t *testing.T) {
	harness.SkipInCI(t)
	t.Parallel()
	keyval, c := harness.Program(t), newCluster(t, newest(t), 1)
	late, converted, lost := c.members[0], c.members[1], c.members[2]
	c.flush()
	c.killAll()
	if out, err := exec.CommandContext(t.Context(), "cp", "-a", "--sparse=always", late.Dir, late.Dir+".copy").CombinedOutput(); err != nil {
		t.Fatalf("cp: %v\n%s", err, out)
	}
	c.startKeyval(keyval)
	for _, m := range c.members {
		c.await(m, "it votes", func(context.Context) error { return m.last.Says("ready to serve") })
	}
	late.stop(true)
	c.mustPut(converted, "acknowledged")
	lost.stop(true)
	c.await(converted, "it has no leader", func(ctx context.Context) error {
		if s, err := pb.NewMaintenanceClient(converted.Conn).Status(ctx, &pb.StatusRequest{}); err != nil || s.GetLeader() != 0 {
			return errors.Join(errors.New("it has one"), err)
		}
		return nil
	})
	c.runKeyval(keyval, late, "--force-new-cluster", "--data-dir", late.Dir+".copy")
	c.awaitRefusal(converted.ID+" has already been converted", late)
}

// etcd runs with an outdated peer URL in its flags, at which the converted member would be unreachable.
func TestFlagsOfAnotherMember(t *testing.T) {
	harness.SkipInCI(t)
	t.Parallel()
	keyval, c := harness.Program(t), newCluster(t, newest(t), 1)
	m, other := c.members[0], c.members[1]
	second := strings.Replace(m.peerURL(), "http://127.0.0.1", "http://127.0.0.9", 1)
	outdated, want := "--initial-advertise-peer-urls=http://"+c.spare, "set --initial-advertise-peer-urls="+m.peerURL()
	c.flush()
	c.wantProblem(keyval, m, want, outdated)
	c.await(m, "it has a second URL", func(ctx context.Context) error {
		s, err := pb.NewMaintenanceClient(m.Conn).Status(ctx, &pb.StatusRequest{})
		if err == nil {
			update := &pb.MemberUpdateRequest{ID: s.GetHeader().GetMemberId(), PeerURLs: append(m.urls(), second)}
			_, err = pb.NewClusterClient(m.Conn).MemberUpdate(ctx, update)
		}
		return err
	})
	c.wantProblem(keyval, m, want, "--initial-advertise-peer-urls="+second, "--listen-peer-urls="+second)
	c.killAll()
	before := c.files()
	c.wantProblem(keyval, m, want, outdated)
	c.wantProblem(keyval, m, "correct --name", "--name", other.ID)
	c.runKeyval(keyval, m, outdated)
	c.awaitRefusal(want, m)
	c.wantFiles(before, "the refusal")
}

// A member whose keys differ does not found the cluster, although it has the newest log.
func TestDivergedMember(t *testing.T) {
	harness.SkipInCI(t)
	t.Parallel()
	keyval, c := harness.Program(t), newCluster(t, newest(t), 1)
	first, second, diverged := c.members[0], c.members[1], c.members[2]
	c.mustPut(diverged, "a")
	c.mustPut(diverged, "b")
	diverged.stop(false)
	db, err := bbolt.Open(filepath.Join(diverged.Dir, "member", "snap", "db"), 0o600, nil)
	c.must(err)
	c.must(errors.Join(db.Update(func(tx *bbolt.Tx) error {
		keys := tx.Bucket([]byte("key"))
		at, _ := keys.Cursor().First()
		return keys.Delete(at)
	}), db.Close()))
	c.start(diverged)
	c.wantProblem(keyval, first, "the members have diverged")

	// Each write makes the logs of the remaining members longer.
	first.stop(true)
	c.await(second, "the diverged member leads", func(ctx context.Context) error {
		s, err := pb.NewMaintenanceClient(diverged.Conn).Status(ctx, &pb.StatusRequest{})
		if id := s.GetHeader().GetMemberId(); err != nil || s.GetLeader() != id {
			_, _ = pb.NewMaintenanceClient(second.Conn).MoveLeader(ctx, &pb.MoveLeaderRequest{TargetID: id}) // the next attempt tells
			return errors.Join(errors.New("it does not"), err)
		}
		return nil
	})
	c.mustPut(diverged, "c")
	second.stop(true)
	c.attempt(func(ctx context.Context, conn *grpc.ClientConn) error {
		ctx, cancel := context.WithTimeout(ctx, 300*time.Millisecond) // there is no quorum
		defer cancel()
		_, err := pb.NewKVClient(conn).Put(ctx, &pb.PutRequest{Key: []byte("d")})
		return err
	})
	diverged.stop(true)

	const want = "the members have diverged"
	before := c.files()
	c.wantProblem(keyval, first, want, "--other-data-dirs", second.Dir+","+diverged.Dir)
	c.startKeyval(keyval)
	c.awaitRefusal(want, c.members...)
	c.wantFiles(before, "the refusal")
}
