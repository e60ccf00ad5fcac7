package fsm

import (
	"bytes"
	"testing"

	"google.golang.org/protobuf/proto"

	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/forkbikash/keyval/core/command"
	pb "github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/setting"
)

// Nodes of older releases have states without the newer settings. Until one of those is set, the
// states must be equal.
func TestNewerSettings(t *testing.T) {
	s := New()
	before := s.Summary().Checksum
	if got := s.Settings(); got.MaxRequestsPerSecond == nil || got.MaxRequestsAtOnce == nil {
		t.Errorf("before one is set, the settings are %v", got)
	}
	if s.currentCluster().settings.MaxRequestsPerSecond != nil || s.Summary().Checksum != before {
		t.Error("to ask for the settings changes them")
	}
	if r := applyNewest(s, command.Configure(&pb.Settings{MaxRequestsPerSecond: proto.Uint64(7), MaxRequestsAtOnce: proto.Uint64(2)})); r.Err != nil {
		t.Fatal(r.Err)
	}
	if s = restored(t, s); s.Limits().RequestsPerSecond != 7 || s.Limits().RequestsAtOnce != 2 {
		t.Errorf("behind a snapshot the limits are %+v", s.Limits())
	}
}

func valueLimit(n uint64) *pb.Settings { return &pb.Settings{MaxValueBytes: &n} }

// An explicit setting overrides new defaults, even if it was set to its old default.
func TestExplicitSettings(t *testing.T) {
	const initial, raised = 1 << 20, 3 << 19
	for _, test := range []struct {
		name       string
		set        *pb.Settings
		setIn, ask uint32 // versions
		want       int
	}{
		{"never set", nil, version5, version5, raised},
		{"another setting", &pb.Settings{MaxOperations: new(uint64(128))}, version5, version5, raised},
		{"set to the default", valueLimit(initial), version5, version5, initial},
		{"set to another value before version 5", valueLimit(7), version4, version5, 7},
		{"set to the default before version 5", valueLimit(initial), version4, version5, raised},
		{"all before version 5", valueLimit(initial), version4, version4, raised},
	} {
		s := New()
		applyIn(s, test.setIn, command.Configure(test.set))
		for from, s := range map[string]*State{"the log": s, "a snapshot": restored(t, s)} {
			if has := s.HasDefault("max_value_bytes"); has != (test.want == raised) {
				t.Errorf("%s, from %s: HasDefault is %v", test.name, from, has)
			}
			if r := applyIn(s, test.ask, command.ConfigureDefaults(valueLimit(raised)))[0]; r.Err != nil || s.Limits().Value != test.want {
				t.Errorf("%s, from %s: got %d, %v, want %d", test.name, from, s.Limits().Value, r.Err, test.want)
			}
		}
	}
}

// The checksum covers which settings are explicit, since version 5.
func TestChecksumOfExplicitSettings(t *testing.T) {
	for _, version := range []uint32{version4, version5} {
		set, unset := New(), New()
		applyIn(set, version, command.Configure(valueLimit(1<<20)))
		applyIn(unset, version, command.Noop())
		if differ := set.Summary() != unset.Summary(); differ != (version == version5) {
			t.Errorf("version %d: the checksums differ: %v", version, differ)
		}
	}
}

func TestExplicitSettingsAcrossBackups(t *testing.T) {
	explicit := func() *State { return follow(t, New(), command.Configure(valueLimit(1<<20))) }
	var imported bytes.Buffer
	c, err := Compose(&imported, 1, explicit().Settings())
	if err == nil {
		err = c.End(nil)
	}
	if err != nil {
		t.Fatal(err)
	}
	for _, test := range []struct {
		name       string
		into       *State
		backup     []byte
		hasDefault bool
	}{
		{"set in the backup", New(), snapshotOf(t, explicit()), false},
		{"set in the cluster", explicit(), snapshotOf(t, New()), false},
		{"set in the cluster that imports", explicit(), imported.Bytes(), false},
		{"not set in the cluster that imports", New(), imported.Bytes(), true},
		{"replaced by a default", follow(t, New(), command.Configure(valueLimit(7))), snapshotOf(t, New()), true},
	} {
		s := restored(t, follow(t, test.into, restoration(1, test.backup, 1<<20, false)...))
		if got := s.HasDefault("max_value_bytes"); got != test.hasDefault || s.Limits().Value != 1<<20 {
			t.Errorf("%s: the limit is %d, and HasDefault %v, want %v", test.name, s.Limits().Value, got, test.hasDefault)
		}
	}
	if r := applyIn(New(), version4, restoration(1, imported.Bytes(), 1<<20, false)...); r[len(r)-1].Err != nil {
		t.Errorf("a cluster of version 4 refuses an import: %v", r[len(r)-1].Err)
	}
}

func TestSettingsStayWithinRecords(t *testing.T) {
	if key, value := setting.Named("max_key_bytes").Max, setting.Named("max_value_bytes").Max; key > maxKey || value > maxValue {
		t.Errorf("the settings allow keys of %d bytes and values of %d, want at most %d and %d", key, value, maxKey, maxValue)
	}
}

func TestSettingsNeedTheirVersion(t *testing.T) {
	for _, of := range setting.All() {
		changed := new(pb.Settings)
		changed.ProtoReflect().Set(settingField(of.Name), protoreflect.ValueOfUint64(of.Max))
		for version := uint32(version1); version <= newest; version++ {
			if err := applyIn(New(), version, command.Configure(changed))[0].Err; (err == nil) != (version >= of.Version) {
				t.Errorf("%s in version %d: got %v, want success from version %d on", of.Name, version, err, of.Version)
			}
		}
	}
}
