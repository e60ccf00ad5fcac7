//go:build linux && long

package operator

// This file has the procedures that copy or replace a cluster's state.

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"

	"github.com/forkbikash/keyval/apps/keyval/lab/fleet"
	"github.com/forkbikash/keyval/apps/keyval/robustness/internal/harness"
	"github.com/forkbikash/keyval/client"
)

// configure gives the cluster a setting, a quota and a lease that no other state has. None of them
// hinders the clients.
func (c *cluster) configure() {
	c.names++
	setting := pick(c.rand, "max_sessions", "max_operations", "max_requests_per_second", "remove_silent_after_seconds")
	c.succeed("keyval settings %s=%d", setting, 5000+c.names)
	c.succeed("keyval quota set -keys 10 team%d/", c.names)
	kv := c.connect()
	defer kv.Close()
	c.await("a lease", func() error {
		lease, err := kv.GrantLease(c.t.Context(), longLease)
		if err == nil {
			lease.Detach()
		}
		return err
	})
}

func (c *cluster) backUp() *file {
	path, floor := c.newPath("backup"), c.acknowledged()
	c.succeed("keyval backup %s", path)
	return c.backedUp(path, floor)
}

// anyBackup returns one of the cluster's backups, which may be from before a restore or a recovery.
func (c *cluster) anyBackup() *file {
	own := slices.DeleteFunc(slices.Clone(c.files), func(f *file) bool { return f.of != c || !strings.HasSuffix(f.path, ".backup") })
	if len(own) == 0 {
		return c.backUp()
	}
	return pick(c.rand, own...)
}

// undo is a command that was printed to return to a saved state.
type undo struct {
	line  string
	saved *file
	surroundings
}

// restoredAt finds the revision at which a restore or an import replaced the state.
const restoredAt = `(?m)^(?:restored|imported) .* at revision (\d+)`

// replace runs a command that replaces the cluster's state with keys, and has -save %s among its
// flags. If kill is true, the first attempt is killed. The writes between the safety copy and the
// replacement are lost, as documented.
func (c *cluster) replace(keys []string, kill bool, format string) undo {
	u, floor := undo{surroundings: c.surroundings()}, c.acknowledged()
	var saved string
	try := func(run func(string, ...any) result) (result, bool) {
		path := c.newPath("backup")
		r := run(format, path)
		// Only the first copy that was announced is sure to precede the replacement.
		if line := advice("restore", r.output); u.line == "" && strings.HasSuffix(line, path) {
			u.line, saved = line, path
		}
		return r, r.code == 0
	}
	if kill {
		try(c.interrupt)
	}
	r := c.retry("success", func() (result, bool) { return try(c.run) })
	if u.line == "" {
		c.fail("want a command that returns to the saved state, but %v", r)
	}
	u.saved = c.backedUp(saved, floor)
	c.replaced(keys, c.number(restoredAt, r))
	c.undos = append(c.undos, u)
	return u
}

func (c *cluster) restore(f *file, kill bool) undo {
	return c.replace(f.keys, kill, "keyval restore -save %s "+f.path)
}

// undo runs the printed command, which discards all later writes.
func (c *cluster) undo(u undo) {
	c.replaced(u.saved.keys, c.number(restoredAt, c.succeed("%s", u.line)))
	now := c.surroundings()
	if now.limits != u.limits {
		c.fail("the undo was not exact: %s has\n%s, want\n%s", c.name, now.limits, u.limits)
	}
	for _, question := range u.answered {
		if !slices.Contains(now.answered, question) {
			c.fail("the undo was not exact: %s no longer knows its past at %s", c.name, question)
		}
	}
}

func restoreOwn(c *cluster) { c.restore(c.anyBackup(), false) }

// restoreForeign restores a backup that has quotas into a cluster that has none, where an ordinary
// restore of the saved state would keep them.
func restoreForeign(c *cluster) {
	kv := c.connect()
	defer kv.Close()
	c.await("the removal of the quotas", func() error {
		quotas, err := kv.Quotas(c.t.Context())
		for _, q := range quotas {
			err = errors.Join(err, kv.RemoveQuota(c.t.Context(), q.Prefix))
		}
		return err
	})
	c.other().configure()
	u := c.restore(c.other().backUp(), false)
	c.check()
	c.undo(u)
}

func restoreDamaged(c *cluster) {
	content := bytes.Clone(c.anyBackup().content)
	at := int(c.rand.Float64() * float64(len(content)))
	if c.rand.IntN(2) == 0 {
		content = content[:at]
	} else {
		content[at] ^= 0xff
	}
	path := c.newPath("damaged")
	c.must(os.WriteFile(path, content, 0o600))
	c.refuse("nothing was changed", "keyval restore %s", pick(c.rand, path, path, c.nodes[0].Log()))
}

func restoreInterrupted(c *cluster) { c.restore(pick(c.rand, c, c.other()).anyBackup(), true) }

func undoEarlier(c *cluster) {
	if len(c.undos) == 0 {
		restoreOwn(c)
	}
	c.undo(pick(c.rand, c.undos...))
}

// importOther copies the other cluster through etcd's API, after two mistakes.
func importOther(c *cluster) {
	source := c.other()
	source.pause() // as the manual says
	line := "keyval import " + source.importFlags()
	c.refuse("-replace", "%s", line)
	c.refuse("-prefix", "%s -replace -prefix dat/", line)
	u := c.replace(source.keysThrough(math.MaxUint64), c.rand.IntN(3) == 0, line+" -replace -save %s")
	if c.rand.IntN(2) == 0 {
		c.check()
		c.undo(u)
	}
}

// largeCluster is a single node whose state does not fit into the memory of the other clusters'.
type largeCluster struct {
	*fleet.Cluster
	backup string
}

// largeCluster starts the round's large cluster, unless it runs. Its backup is small, because its
// values compress well.
func (c *cluster) largeCluster() *largeCluster {
	if c.large != nil {
		return c.large
	}
	nodes := harness.StartCluster(c.t, 1, "-log-store=inmem")
	c.large = &largeCluster{nodes, c.newPath("large")}
	kv, err := client.New(nodes.Endpoints(), client.Options{})
	c.must(err)
	defer kv.Close()
	for i := range memoryLimit + 8 {
		c.await("a large write", func() error {
			_, err := kv.Put(c.t.Context(), fmt.Sprint(dataPrefix, "large-", i), bytes.Repeat([]byte("report"), 1<<20/6))
			return err
		})
	}
	c.succeed("env KEYVAL_TOKEN= keyval backup -endpoints %s %s", nodes.Endpoints()[0], c.large.backup)
	return c.large
}

func restoreTooLarge(c *cluster) {
	large := c.largeCluster()
	c.refuse("memory", "keyval restore -dry-run %s", large.backup)
	c.refuse("memory", "keyval restore %s", large.backup)
	c.refuse("memory", "keyval import %s -replace -from-etcd %s", pick(c.rand, "-dry-run", "-no-save"), large.Endpoints()[0])
}

// lose destroys all disks, which loses the writes since the last copy, and starts an empty cluster.
// The clients stay paused until the procedure has rebuilt it from f.
func (c *cluster) lose(f *file) {
	c.pause()
	c.wipe(c.nodes...)
	c.discard(0, math.MaxUint64)
	c.past, c.undos, c.token = slices.Clone(f.past), nil, ""
	c.bringUp(c.nodes...)
}

// rebuild restores a backup into the empty cluster.
func (c *cluster) rebuild(f *file) {
	c.replaced(f.keys, c.number(restoredAt, c.succeed("keyval restore -access %s", f.path)))
	c.logIn()
}

// rebuildFromBackup lets the nightly backup, which keeps one file, also run on the empty cluster.
func rebuildFromBackup(c *cluster) {
	script, err := filepath.Abs("../../../../deploy/package/backup.sh")
	c.must(err)
	dir, floor := c.newPath("nightly"), c.acknowledged()
	c.must(os.Mkdir(dir, 0o700))
	nightly := func() string {
		return filepath.Join(dir, find(`(?m)^wrote (\S+):`, c.succeed("sh '%s' %s 1", script, dir).output))
	}
	f := pick(c.rand, c.backedUp(nightly(), floor), c.anyBackup())
	c.replaceAdmin()
	c.lose(f)
	nightly()
	c.rebuild(f)
}

// rebuildFromSnapshot has only a file of etcdctl snapshot save, which restore cannot read.
func rebuildFromSnapshot(c *cluster) {
	c.pause() // the file does not say which writes it has
	path := c.newPath("db")
	c.await("a snapshot", func() error { return c.saveSnapshot(path) })
	f := c.copied(path, c.acknowledged())
	c.check()
	c.lose(f)
	line := advice("import", c.refuse("keyval import", "keyval restore %s", path).output)
	line = strings.Replace(line, "FILE", path, 1)
	c.replaced(f.keys, c.number(restoredAt, c.retry("success", func() (result, bool) {
		r := c.run("%s", line)
		if strings.Contains(r.output, "-replace") { // an attempt had an unknown outcome
			r = c.run("%s -replace", line)
		}
		return r, r.code == 0
	})))
}

// saveSnapshot does what etcdctl snapshot save does, after a read that makes the node catch up.
func (c *cluster) saveSnapshot(path string) error {
	ctx, transport := c.t.Context(), insecure.NewCredentials()
	if c.secured {
		config, bearer := c.trust()
		ctx, transport = metadata.AppendToOutgoingContext(ctx, "token", bearer), credentials.NewTLS(config)
	}
	conn, err := grpc.NewClient("passthrough:///"+c.nodes[0].HTTP, grpc.WithTransportCredentials(transport))
	c.must(err)
	defer conn.Close() //nolint:errcheck // it is only read
	if _, err := etcdserverpb.NewKVClient(conn).Range(ctx, &etcdserverpb.RangeRequest{Key: []byte(newestKey)}); err != nil {
		return err
	}
	stream, err := etcdserverpb.NewMaintenanceClient(conn).Snapshot(ctx, &etcdserverpb.SnapshotRequest{})
	var content []byte
	for err == nil {
		var part *etcdserverpb.SnapshotResponse
		part, err = stream.Recv()
		content = append(content, part.GetBlob()...)
	}
	if !errors.Is(err, io.EOF) {
		return err
	}
	return os.WriteFile(path, content, 0o600)
}
