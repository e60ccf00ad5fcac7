package server

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/forkbikash/keyval/apps/keyval/internal/base/sizing"
	"github.com/forkbikash/keyval/core/command"
	"github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/fsm"
	"github.com/forkbikash/keyval/core/node"
	"github.com/forkbikash/keyval/core/setting"
	"github.com/forkbikash/keyval/core/tick"
)

// foundingDefaults returns the settings in which a cluster that a node with the given memory founds
// differs from the replicated defaults, which can never change. [Config.Settings] override them.
func (c Config) foundingDefaults(memory uint64) *commandpb.Settings {
	all := &commandpb.Settings{HideCompacted: new(setting.Named("hide_compacted").Founding)}
	if !c.EtcdLayout && memory != 0 {
		all.QuotaBytes = new(min(sizing.Quota(memory), setting.Named("quota_bytes").Default))
	}
	return all
}

// foundingCommands returns the commands that configure an empty cluster. Only the operator's settings count
// as explicit.
func (c Config) foundingCommands() []*commandpb.Command {
	defaults := c.foundingDefaults(sizing.Usable())
	if c.Settings == nil {
		return []*commandpb.Command{command.ConfigureDefaults(defaults)}
	}
	return []*commandpb.Command{command.Configure(c.Settings), command.ConfigureDefaults(defaults)}
}

// isFounder reports whether the node is founding an empty cluster, or was stopped while it did so.
func (s *server) isFounder() bool {
	if s.conversion != nil {
		return false
	}
	if s.id.Founding || s.id.Dir == nil {
		return s.id.Founding
	}
	m := s.id.Dir.Marker()
	return s.id.Stateful && !m.Member && !m.Joining && len(s.node.Cluster().Members) == 1
}

// configure applies the founding settings to a cluster that this node founds. No requests are served, and
// no nodes admitted, until it returns. Only then does the marker call the node a member, so that a restart
// can tell an interrupted founding from an existing cluster that is still empty.
func (s *server) configure(ctx context.Context) error {
	if !s.isFounder() {
		return nil
	}
	if !s.identity.Await(ctx, s.node.CaughtUp) {
		return ctx.Err()
	}
	if s.node.Revision() == 0 {
		for _, c := range s.cfg.foundingCommands() {
			r, err := s.node.Propose(ctx, c)
			if err = cmp.Or(err, r.Err); err != nil {
				return fmt.Errorf("configure the new cluster: %w", err)
			}
		}
	}
	if s.id.Dir == nil {
		return nil
	}
	return s.id.Dir.SetMember(true)
}

// compactedReadable is [api.Diagnostics.CompactedReadable].
func (s *server) compactedReadable() bool {
	hide := setting.Named("hide_compacted")
	return s.node.Access().Enforced() && s.node.State().HasDefault(hide.Name) &&
		s.node.State().Settings().GetJournalBytes() > 0 && (s.cfg.EtcdLayout || s.node.Status().HistoryLimits.Held)
}

// compareSettings warns about configured settings that differ from the cluster's.
func (s *server) compareSettings() {
	has := s.node.State().Settings()
	if keep := s.cfg.KeepRevisions; keep > 0 && !s.node.State().HasDefault("history_revisions") {
		s.log.Warn("the cluster's setting history_revisions limits the history with every write, before the five minutes that etcd would leave: raise it with keyval settings",
			"cluster", has.GetHistoryRevisions(), "retention", keep)
	}
	if s.cfg.Settings == nil {
		return
	}
	s.cfg.Settings.ProtoReflect().Range(func(f protoreflect.FieldDescriptor, want protoreflect.Value) bool {
		switch got := has.ProtoReflect().Get(f); {
		case got.Equal(want):
		case f.Name() != "quota_bytes" || !s.cfg.RaiseQuota:
			s.log.Warn("a configured setting differs from the cluster's, and applies only when founding a cluster: change it with keyval settings",
				"setting", f.Name(), "cluster", got.Uint(), "configured", want.Uint())
		case lowerQuota(got.Uint(), want.Uint()):
			s.log.Info("the configured quota is above the cluster's, and applies once this node leads", "cluster", got.Uint(), "configured", want.Uint())
		default:
			s.log.Warn("the configured quota is below the cluster's, and only ever raises it: lower it with keyval settings", "cluster", got.Uint(), "configured", want.Uint())
		}
		return true
	})
}

// lowerQuota reports whether quota a is lower than b. Zero means no limit.
func lowerQuota(a, b uint64) bool { return a != 0 && (b == 0 || a < b) }

// A flagKeeper applies those of etcd's flags that change a running cluster. In etcd each member
// follows its own; here the leader's count.
type flagKeeper struct {
	node *node.Node
	log  *slog.Logger
}

const (
	// quotaCheckInterval is how often a node with a higher quota checks whether it leads.
	quotaCheckInterval = 50 * time.Millisecond
	// compactInterval is etcd's interval between compactions by revision.
	compactInterval = 5 * time.Minute
)

func (k flagKeeper) leads() bool {
	leader, known := k.node.Leader()
	return known && leader.ID == k.node.ID()
}

func (k flagKeeper) propose(ctx context.Context, c *commandpb.Command) error {
	ctx, cancel := context.WithTimeout(ctx, requestGrace)
	defer cancel()
	r, err := k.node.Propose(ctx, c)
	return errors.Join(err, r.Err)
}

// raiseQuota returns once the cluster's quota is at least want. It raises it if this node leads. An
// operator can thus lower it again, until the node restarts.
func (k flagKeeper) raiseQuota(ctx context.Context, want uint64) {
	for tick.Wait(ctx, quotaCheckInterval) {
		leads := k.leads()
		if !k.node.CaughtUp() {
			continue
		}
		if leads { // a new leader may not have applied the last change yet
			if _, err := k.node.ReadBarrier(ctx, node.ReadOptions{Consistency: node.ReadLinearizable}); err != nil {
				continue
			}
		}
		has := k.node.Status().QuotaBytes
		if !lowerQuota(has, want) {
			return
		}
		if leads && k.propose(ctx, command.Configure(&commandpb.Settings{QuotaBytes: &want})) == nil {
			k.log.Info("raised the cluster's quota to the configured one", "was", has, "quota_bytes", want)
			return
		}
	}
}

// compact discards, while this node leads, the revisions that are both older than compactInterval
// and not among the last keep. It holds the history in between, like a client that compacts.
func (k flagKeeper) compact(ctx context.Context, keep uint64) {
	var (
		term, revision uint64 // at the last round
		last           time.Time
	)
	for tick.Wait(ctx, usageInterval) {
		sameTerm := k.node.Term() == term
		if !k.leads() || sameTerm && time.Since(last) < compactInterval {
			continue
		}
		nowTerm, now := k.node.Term(), k.node.Revision()
		c := command.RenewHistoryHold()
		if upTo := min(revision, now-min(now, keep)); time.Since(last) >= compactInterval && upTo > 0 {
			c = command.Compact(upTo)
		}
		if err := k.propose(ctx, c); err != nil && !errors.As(err, new(*fsm.CompactedError)) {
			k.log.Debug("failed to compact the history", "error", err) // the next round tries again
			continue
		}
		if term = nowTerm; time.Since(last) >= compactInterval {
			revision, last = now, time.Now()
		}
	}
}

// compactByAge discards, while this node leads, the revisions that were replaced more than age ago.
// Unless a compaction is to end access, it leaves as many revisions as the history has without a hold.
func (k flagKeeper) compactByAge(ctx context.Context, age time.Duration) {
	type sample struct {
		at       time.Time
		revision uint64
	}
	var (
		samples []sample
		due     uint64
	)
	for interval := max(min(age, time.Hour)/10, time.Second); tick.Wait(ctx, interval); {
		samples = append(samples, sample{time.Now(), k.node.Revision()})
		for time.Since(samples[0].at) >= age && len(samples) > 1 {
			due, samples = samples[0].revision, samples[1:]
		}
		upTo, done := due, k.node.State().HiddenBefore()
		if settings, now := k.node.State().Settings(), k.node.Revision(); settings.GetHideCompacted() == 0 {
			upTo, done = min(due, now-min(now, settings.GetHistoryRevisions())), k.node.State().Oldest()
		}
		if !k.leads() || upTo <= done {
			continue
		}
		if err := k.propose(ctx, command.Compact(upTo)); err != nil && !errors.As(err, new(*fsm.CompactedError)) {
			k.log.Debug("failed to compact the history", "error", err) // the next round tries again
		}
	}
}

// keepFlags starts the tasks of a flagKeeper that the configuration asks for.
func (s *server) keepFlags(ctx context.Context, start func(func())) {
	k := flagKeeper{s.node, s.log}
	if want := s.cfg.Settings; s.cfg.RaiseQuota && want != nil && want.QuotaBytes != nil {
		start(func() { k.raiseQuota(ctx, want.GetQuotaBytes()) })
	}
	if keep := s.cfg.KeepRevisions; keep > 0 {
		start(func() { k.compact(ctx, keep) })
	}
	if age := s.cfg.KeepAge; age > 0 {
		start(func() { k.compactByAge(ctx, age) })
	}
}
