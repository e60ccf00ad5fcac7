package server

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/cespare/xxhash/v2"
	"github.com/hashicorp/raft"
	"google.golang.org/protobuf/proto"

	"github.com/forkbikash/keyval/apps/keyval/internal/base/sizing"
	"github.com/forkbikash/keyval/apps/keyval/internal/disk/datadir"
	"github.com/forkbikash/keyval/apps/keyval/internal/etcd/etcddata"
	"github.com/forkbikash/keyval/apps/keyval/internal/server/bootstrap"
	"github.com/forkbikash/keyval/core/access"
	"github.com/forkbikash/keyval/core/command"
	"github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/fsm"
	"github.com/forkbikash/keyval/core/node"
	"github.com/forkbikash/keyval/core/tick"
)

// A conversion starts a node from the data directory of an etcd member:
//
//  1. The node reads and checks all data, and changes nothing.
//  2. The members run the bootstrap protocol, in which the one with the newest log is the founder.
//  3. Each moves etcd's files aside before it promises to join. So etcd's files stay in place until all
//     members run keyval, and no etcd can start once the new cluster exists.
//  4. The founder writes the data as its first snapshot, and the others join it in the usual way.
//
// Every start repeats these steps from etcd's files, until the node has Raft state. etcd's API takes no
// writes until a majority of the voters has joined.
type conversion struct {
	from   *etcddata.Dir // nil once it is closed
	origin fsm.Origin
	leases []fsm.Lease
	data   bootstrap.Data
	size   uint64 // of the state
	past   uint64 // the size of its history

	others  []etcddata.Member // those that take part
	leftOut []etcddata.Member
	join    []string // what -join was, before --force-new-cluster overrode it

	opened   atomic.Bool // server.node is set
	copied   atomic.Bool // see lacksCopies
	complete atomic.Bool // all members have caught up
}

// readEtcdData begins a conversion if the data directory is etcd's.
func (s *server) readEtcdData(ctx context.Context) error {
	if !s.cfg.EtcdLayout || s.cfg.InMemory() {
		return nil
	}
	files, err := datadir.FindEtcd(s.cfg.Dir)
	if files == nil {
		return err
	}
	s.log.Info("reading etcd's data", "database", files.Database)
	c, err := s.openConversion(ctx, files)
	if err == nil {
		err = s.takeEtcdMembers(c)
	}
	if err == nil && !files.Moved {
		err = s.checkCapacity(c, datadir.Free(s.cfg.Dir))
	}
	if err != nil {
		return fmt.Errorf("cannot start from etcd's data in %s: %w", s.cfg.Dir, err)
	}
	s.log.Info("read etcd's data", "etcd_term", c.from.Term, "etcd_index", c.from.Index, "keys", c.from.Keys())
	s.conversion = c
	return nil
}

// openConversion reads and checks a member's files. It changes none of them.
func (s *server) openConversion(ctx context.Context, files *datadir.EtcdFiles) (c *conversion, err error) {
	c = new(conversion)
	if c.from, err = s.addon.OpenEtcd(ctx, files.Database, files.Logs); err != nil {
		return nil, err
	}
	s.onClose(c.close)
	settings := s.cfg.foundingDefaults(sizing.Limit())
	proto.Merge(settings, s.cfg.Settings)
	return c, c.prepare(ctx, settings)
}

func (c *conversion) close() error {
	from := c.from
	if c.from, c.leases = nil, nil; from == nil {
		return nil
	}
	return from.Close()
}

// prepare checks that keyval can hold all of etcd's data, by composing the snapshot without storing it.
func (c *conversion) prepare(ctx context.Context, settings *commandpb.Settings) error {
	// The snapshot takes the place of the entry with which Raft bootstraps a cluster.
	c.origin = fsm.Origin{Index: 1, Term: 1, Revision: c.from.Revision(), Revisions: c.from.Revisions(), Settings: new(commandpb.Settings)}
	proto.Merge(c.origin.Settings, settings)
	if err := c.readAccessAndLeases(ctx); err != nil {
		return err
	}
	users := xxhash.New()
	hashUsers(users, c.origin.Access)
	if own := c.from.Extras; own != nil {
		c.restoreExtras(own)
	}
	err := c.compose(ctx, io.Discard)
	if errors.Is(err, fsm.ErrTooLarge) {
		return fmt.Errorf("%w: start etcd, and delete that key", err)
	}
	if err != nil {
		return cmp.Or(ctx.Err(), fmt.Errorf("%w: restore a snapshot with etcdutl", err))
	}
	sum := xxhash.New()
	var longestKey, longestValue uint64
	var b []byte
	for kv, err := range c.from.All(ctx) {
		if err != nil {
			return err
		}
		longestKey, longestValue = max(longestKey, uint64(len(kv.Key))), max(longestValue, uint64(kv.Value.Len()))
		b = append(b[:0], kv.Key...)
		for _, n := range []uint64{xxhash.Sum64(kv.Value.Bytes()), kv.CreateRevision, kv.ModRevision, kv.Version, kv.Lease} {
			b = binary.BigEndian.AppendUint64(b, n)
		}
		_, _ = sum.Write(b) // never fails
	}
	_, _ = fmt.Fprintln(sum, c.origin.Access.Enforced)
	hashUsers(sum, c.origin.Access)
	c.data = bootstrap.Data{
		Cluster: c.from.Cluster, Term: c.from.Term, Index: c.from.Index, Checksum: sum.Sum64() + c.from.Revision(), Learner: c.from.Self.Learner,
		Committed: bootstrap.Checkpoint(c.from.Committed), AccessRevision: c.from.AccessRevision, AccessChecksum: users.Sum64(),
	}
	c.chooseMembers()
	// Every key must remain writable.
	const maxValueSetting = 32 << 20
	limits := fsm.New().Settings()
	if proto.Merge(limits, c.origin.Settings); longestKey > limits.GetMaxKeyBytes() {
		c.origin.Settings.MaxKeyBytes = &longestKey
	}
	if longestValue > limits.GetMaxValueBytes() {
		c.origin.Settings.MaxValueBytes = new(min(longestValue, maxValueSetting))
	}
	return nil
}

// contradicts implements [bootstrap.Config.Contradicts].
func (c *conversion) contradicts(other bootstrap.Checkpoint) bool {
	return c.from.Contradicts(etcddata.Checkpoint(other))
}

// hashUsers writes who may do what. It omits passwords, which each member of etcd 3.4 salts itself.
func hashUsers(w io.Writer, a access.Records) {
	for _, u := range a.Users {
		_, _ = fmt.Fprintf(w, "%q %q\n", u.GetName(), u.GetRoles())
	}
	for _, r := range a.Roles {
		for _, p := range r.GetPermissions() {
			_, _ = fmt.Fprintf(w, "%q %q %q %t %t\n", r.GetName(), p.GetFrom(), p.GetTo(), p.GetRead(), p.GetWrite())
		}
	}
}

func (c *conversion) readAccessAndLeases(ctx context.Context) (err error) {
	if c.origin.Access, c.origin.LastID, err = c.from.Rules(ctx); err != nil {
		return err
	}
	c.leases, err = c.from.Leases(ctx)
	for i := range c.leases {
		c.leases[i].TTL = min(c.leases[i].TTL, fsm.MaxTTL)
	}
	return err
}

// restoreExtras puts back what etcd has no place for, in a snapshot that keyval wrote. Its settings
// take precedence over the flags, as they do at a restart.
func (c *conversion) restoreExtras(own *etcddata.Extras) {
	proto.Merge(c.origin.Settings, own.Settings)
	c.origin.Quotas, c.origin.LastID = own.Quotas, max(c.origin.LastID, own.LastID)
	if own.Access != nil {
		c.origin.Access = *own.Access
	}
	for i, l := range c.leases {
		if exact, ok := own.Leases[l.ID]; ok && (l.TTL-exact.TTL).Abs() < time.Second { // or the log reuses the id
			c.leases[i] = exact
		}
	}
}

// compose writes the snapshot, and notes its size.
func (c *conversion) compose(ctx context.Context, w io.Writer) error {
	to, err := fsm.ComposeOrigin(w, c.origin)
	if err != nil {
		return err
	}
	if err := c.from.Compose(ctx, to); err != nil {
		return err
	}
	err = to.End(c.leases)
	c.size, c.past = to.Size(), to.HistorySize()
	return err
}

// needs returns the memory and the disk space without which the conversion does not begin.
func (c *conversion) needs() (memory, disk uint64) {
	return c.size + c.past, c.size + c.past + purgeReserve
}

// checkCapacity returns an error if this machine cannot hold the converted state. free is the
// space on its disk, or nil if that is unknown.
func (s *server) checkCapacity(c *conversion, free *uint64) error {
	memory, disk := c.needs()
	if has := s.limits.total; has != 0 && memory > has {
		return fmt.Errorf("its keys, values and recent revisions take %s, and keyval keeps them in memory, of which it has %s: give it more", sizeText(memory), sizeText(has))
	}
	if free != nil && *free < disk {
		return fmt.Errorf("the disk has %s left, but the conversion may need %s: free some space", sizeText(*free), sizeText(disk))
	}
	return nil
}

// convert writes etcd's data as the first snapshot of the cluster that this node founds, and releases
// etcd's files.
func (s *server) convert(ctx context.Context) error {
	c := s.conversion
	if c == nil {
		return nil
	}
	if s.etcdID = c.from.Self.ID; !s.id.Founding {
		return c.close()
	}
	c.origin.ClusterID = s.id.ClusterID
	if limit := s.cfg.MaxFormat; limit != 0 && limit < command.Version {
		c.origin.Version = limit
	}
	alone := raft.Configuration{Servers: []raft.Server{{ID: raft.ServerID(s.id.NodeID), Address: raft.ServerAddress(s.cfg.peerRaftAddr())}}}
	_, trans := raft.NewInmemTransport("") // only encodes addresses for a legacy field of Raft
	sink, err := s.id.Snapshots.Create(raft.SnapshotVersionMax, c.origin.Index, c.origin.Term, alone, c.origin.Index, trans)
	if err != nil {
		return fmt.Errorf("convert etcd's data: %w", err)
	}
	if err := c.compose(ctx, sink); err != nil {
		return errors.Join(fmt.Errorf("convert etcd's data: %w", err), sink.Cancel())
	}
	if err := sink.Close(); err != nil {
		return fmt.Errorf("convert etcd's data: %w", err)
	}
	s.log.Info("converted etcd's data", "keys", c.from.Keys(), "leases", len(c.leases), "users", len(c.origin.Access.Users),
		"authentication", c.origin.Access.Enforced, "etcd_revision", c.origin.Revision+1, "earlier_revisions", c.origin.Revisions)
	if c.origin.Access.Enforced { // a restored snapshot may predate a revocation
		s.log.Info("access is as in etcd's data: if that is from a snapshot, repeat any later revocation", "users", userNames(c.origin.Access))
	}
	s.warnOfLosses(c)
	return c.close()
}

// userNames lists who has access under the rules.
func userNames(rules access.Records) string {
	var names []string
	for _, u := range rules.Users {
		names = append(names, u.GetName())
	}
	return strings.Join(names, ", ")
}

// warnOfLosses logs what works in etcd, but will not after the conversion.
func (s *server) warnOfLosses(c *conversion) {
	if own := c.from.Extras; own != nil && own.Access == nil {
		s.log.Warn("keyval's administrative permissions and tokens are gone, because etcd has changed users or roles since keyval wrote them: grant and create them again")
	}
	if quota := c.origin.Settings.GetQuotaBytes(); quota != 0 && c.size > quota {
		s.log.Warn("the data exceeds the quota, so writes that add data are refused: raise it with keyval settings quota_bytes=SIZE", "bytes", c.size, "quota", quota)
	}
}

// lacksCopies reports whether a converted cluster has fewer voters than a majority of etcd's. A write
// that it acknowledged could then be lost with a minority of the machines.
func (s *server) lacksCopies() bool {
	c := s.conversion
	if c == nil || c.copied.Load() {
		return false
	}
	if s.voters() <= c.data.Voters/2 {
		return true
	}
	c.copied.Store(true)
	return false
}

// holdsLeases reports whether the conversion may keep a client from renewing its lease: a majority has
// not joined yet, or a member, which may be the only one that the client knows, is receiving the data.
func (s *server) holdsLeases() bool {
	const silence = 10 * time.Second // after which a member counts as down
	c := s.conversion
	if c == nil || c.complete.Load() {
		return false
	}
	if !c.opened.Load() || s.lacksCopies() {
		return true
	}
	members, joined := s.node.Cluster().Members, 0
	for _, other := range c.others {
		i := slices.IndexFunc(members, func(m node.Member) bool { return m.EtcdID == other.ID || m.ID == other.Name })
		switch {
		case i < 0:
		case !members[i].Joining:
			joined++
		case members[i].SilentSince.IsZero() || time.Since(members[i].SilentSince) < silence:
			return true
		}
	}
	c.complete.Store(joined == len(c.others))
	return false
}

// finishConversion ends a conversion once this node has the data and a place in the cluster, and a
// majority has joined.
func (s *server) finishConversion(context.Context) error {
	dir := s.id.Dir
	if dir == nil || !dir.Converting() || !s.node.CaughtUp() || !s.node.Recorded() || s.lacksCopies() {
		return nil
	}
	s.log.Info("etcd's files are no longer needed: delete them once you do not want to return to them", "dir", dir.KeptEtcd())
	return dir.FinishConversion()
}

// watchConversion ends a conversion that outlasts the node's start.
func (s *server) watchConversion(ctx context.Context) {
	if s.conversion != nil {
		s.conversion.opened.Store(true)
	}
	select {
	case <-s.served:
	case <-ctx.Done():
		return
	}
	for s.id.Dir != nil && s.id.Dir.Converting() && tick.Wait(ctx, 100*time.Millisecond) {
		if err := s.finishConversion(ctx); err != nil {
			s.fail(err)
			return
		}
	}
}
