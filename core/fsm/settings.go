package fsm

import (
	"fmt"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	pb "github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/setting"
)

var defaultQuota = setting.Named("quota_bytes").Default

func settingOf(f protoreflect.FieldDescriptor) setting.Setting {
	return setting.Named(string(f.Name()))
}

// limits holds the settings in the form that writes use.
type limits struct {
	historyRevisions, historyBytes uint64
	defaultRevisions, defaultBytes bool // that limit of the history was never set
	quota, journalBytes            uint64
	reservePercent                 uint64
	defaultReserve                 bool // it was never set
	key, value, operations         int
	requests, requestBytes         uint64
	sessions                       int
	perSecond, atOnce              uint64
}

// initialSettings returns the defaults of the settings that exist in a version. A state starts with those
// of version 1. Later ones are absent until they are set, which older releases cannot do, so the checksum
// matches theirs.
func initialSettings(version uint32) *pb.Settings {
	s := &pb.Settings{}
	eachSetting(s, func(f protoreflect.FieldDescriptor, _ bool, _ uint64) {
		if of := settingOf(f); of.Version <= version {
			s.ProtoReflect().Set(f, protoreflect.ValueOfUint64(of.Default))
		}
	})
	return s
}

// configure changes the settings that are present.
func (s *State) configure(c *pb.Configure) error {
	changed := c.GetSettings()
	var err error
	eachSetting(changed, func(f protoreflect.FieldDescriptor, present bool, _ uint64) {
		if since := settingOf(f).Version; present && !s.since(since) {
			err = fmt.Errorf("%w: the setting %s requires version %d", ErrMinVersion, f.Name(), since)
		}
	})
	if err != nil {
		return err
	}
	switch {
	case !s.since(version5):
		return s.changeCluster(s.cluster.withSettings(changed))
	case c.GetAsDefaults():
		return s.changeCluster(s.cluster.withDefaults(changed))
	}
	return s.changeCluster(s.cluster.withExplicit(changed))
}

// settingBit returns a setting's bit in a set of settings.
func settingBit(f protoreflect.FieldDescriptor) uint64 { return 1 << f.Number() }

// value returns a setting's value, or its default if it is absent.
func (c *cluster) value(f protoreflect.FieldDescriptor) uint64 {
	if m := c.settings.ProtoReflect(); m.Has(f) {
		return m.Get(f).Uint()
	}
	return settingOf(f).Default
}

// hasDefault reports whether a setting has its default, and was never set explicitly.
func (c *cluster) hasDefault(f protoreflect.FieldDescriptor) bool {
	return c.explicit&settingBit(f) == 0 && c.value(f) == settingOf(f).Default
}

// withExplicit changes the settings that are present, and records that they were set explicitly.
func (c *cluster) withExplicit(changed *pb.Settings) (*cluster, error) {
	n := *c
	eachSetting(changed, func(f protoreflect.FieldDescriptor, present bool, _ uint64) {
		if present {
			n.explicit |= settingBit(f)
		}
	})
	return n.withSettings(changed)
}

// withDefaults changes the settings that are present and still have their defaults.
func (c *cluster) withDefaults(defaults *pb.Settings) (*cluster, error) {
	changed := &pb.Settings{}
	eachSetting(defaults, func(f protoreflect.FieldDescriptor, present bool, value uint64) {
		if present && c.hasDefault(f) {
			changed.ProtoReflect().Set(f, protoreflect.ValueOfUint64(value))
		}
	})
	return c.withSettings(changed)
}

// withSettingsOf adopts the settings of a backup. A setting is explicit if it was explicit in the
// backup, or if it is explicit here and keeps its value, because older backups and imports do not
// record which were. With exact, nothing of c's settings is left.
func (c *cluster) withSettingsOf(backup *cluster, exact bool) (*cluster, error) {
	if exact {
		return c.changed(func(n *cluster) { n.settings, n.explicit = backup.settings, backup.explicit }), nil
	}
	n := *c
	eachSetting(backup.settings, func(f protoreflect.FieldDescriptor, present bool, value uint64) {
		if present && value != c.value(f) {
			n.explicit &^= settingBit(f)
		}
	})
	n.explicit |= backup.explicit
	return n.withSettings(backup.settings)
}

// eachSetting visits the settings in the schema's order.
func eachSetting(s *pb.Settings, visit func(f protoreflect.FieldDescriptor, present bool, value uint64)) {
	m := s.ProtoReflect()
	fields := m.Descriptor().Fields()
	for i := range fields.Len() {
		f := fields.Get(i)
		visit(f, m.Has(f), m.Get(f).Uint())
	}
}

// withSettings changes the settings that are present.
func (c *cluster) withSettings(changed *pb.Settings) (*cluster, error) {
	var err error
	eachSetting(changed, func(f protoreflect.FieldDescriptor, present bool, value uint64) {
		if allowed := settingOf(f); present && err == nil && (value < allowed.Min || value > allowed.Max) {
			err = fmt.Errorf("%w: %s can be from %d to %d, not %d", ErrSetting, f.Name(), allowed.Min, allowed.Max, value)
		}
	})
	if err != nil {
		return nil, err
	}
	return c.changed(func(n *cluster) {
		n.settings = proto.CloneOf(c.settings)
		proto.Merge(n.settings, changed)
	}), nil
}

func limitsOf(c *cluster) limits {
	s := c.settings
	return limits{
		defaultRevisions: c.hasDefaultFor("history_revisions"), defaultBytes: c.hasDefaultFor("history_bytes"),
		historyRevisions: s.GetHistoryRevisions(), historyBytes: s.GetHistoryBytes(),
		quota: s.GetQuotaBytes(), journalBytes: c.value(settingField("journal_bytes")),
		reservePercent: s.GetReservePercent(), defaultReserve: c.hasDefaultFor("reserve_percent"),
		key: int(s.GetMaxKeyBytes()), value: int(s.GetMaxValueBytes()), operations: int(s.GetMaxOperations()),
		requests: s.GetIdempotencyRequests(), requestBytes: s.GetIdempotencyBytes(),
		sessions:  int(s.GetMaxSessions()),
		perSecond: s.GetMaxRequestsPerSecond(), atOnce: s.GetMaxRequestsAtOnce(),
	}
}

// Limits are the limits on a write. A write that exceeds them is rejected.
type Limits struct {
	Key, Value int // maximum size in bytes
	Operations int // in each list of a transaction

	// Per-client limits on the request rate and on concurrent requests; 0 means no limit.
	RequestsPerSecond, RequestsAtOnce uint64
}

// TxnEntries returns how many comparisons and operations a transaction can have at most, with those of
// its nested transactions.
func (l Limits) TxnEntries() int { return 3*l.Operations + max(maxNestedOps, l.Operations) }

// Limits returns the limits that the current settings define.
func (s *State) Limits() Limits {
	l := s.currentCluster().limits
	return Limits{
		Key: l.key, Value: l.value, Operations: l.operations,
		RequestsPerSecond: l.perSecond, RequestsAtOnce: l.atOnce,
	}
}

// Settings returns a copy of the cluster's settings, all of them present.
func (s *State) Settings() *pb.Settings {
	all := initialSettings(newest)
	proto.Merge(all, s.currentCluster().settings)
	return all
}

// HasDefault reports whether the named setting has its default value and was never set explicitly.
// Before version 5, a setting that was set to its default counts as never set.
func (s *State) HasDefault(name string) bool { return s.currentCluster().hasDefaultFor(name) }

// QuotaChosen reports whether an operator set the quota. Otherwise it is the replicated default, or a lower
// one that the founder derived from its memory.
func (s *State) QuotaChosen() bool {
	c := s.currentCluster()
	return quotaChosen(c.limits.quota, c.explicit)
}

// quotaChosen also looks at the value, because older releases did not always record what was explicit.
func quotaChosen(quota, explicit uint64) bool {
	return explicit&settingBit(settingField("quota_bytes")) != 0 || quota == 0 || quota > defaultQuota
}

func (c *cluster) hasDefaultFor(name string) bool {
	f := settingField(name)
	return f != nil && c.hasDefault(f)
}

// settingField returns the field of the named setting, or nil.
func settingField(name string) protoreflect.FieldDescriptor {
	return new(pb.Settings).ProtoReflect().Descriptor().Fields().ByName(protoreflect.Name(name))
}
