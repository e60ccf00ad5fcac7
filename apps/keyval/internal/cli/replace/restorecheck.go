package replace

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/forkbikash/keyval/apps/keyval/internal/cli/session"
	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/core/fsm"
	"github.com/forkbikash/keyval/storage/bytesize"
)

// ClusterLimits are the settings of a cluster, and the quotas of prefixes that the user can see.
type ClusterLimits struct {
	Settings map[string]uint64
	Quotas   []fsm.Quota
}

// ReadLimits reads the cluster's settings and quotas.
func ReadLimits(ctx context.Context, s *session.Session) (ClusterLimits, error) {
	// This read is linearizable, so the node then has the current settings too.
	quotas, _ := s.Quotas(ctx) // they never stop a restore
	settings, err := s.Settings(ctx)
	if err != nil {
		return ClusterLimits{}, err
	}
	l := ClusterLimits{Settings: session.SettingValues(settings)}
	for _, q := range quotas {
		l.Quotas = append(l.Quotas, fsm.Quota{Prefix: q.Prefix, MaxBytes: int64(q.MaxBytes), MaxKeys: int64(q.MaxKeys)})
	}
	return l, nil
}

// After returns the limits that apply once the backup is restored.
func (l ClusterLimits) After(backup fsm.Description, exact bool) ClusterLimits {
	quota := backup.QuotaAfter(l.Settings["quota_bytes"], 0)
	l.Settings = maps.Clone(l.Settings)
	take := func(f protoreflect.FieldDescriptor, v protoreflect.Value) bool {
		l.Settings[string(f.Name())] = v.Uint()
		return true
	}
	if exact {
		fsm.New().Settings().ProtoReflect().Range(take) // the defaults
	}
	if backup.Settings.ProtoReflect().Range(take); !exact {
		l.Settings["quota_bytes"] = quota
	}
	if exact || len(backup.Quotas) > 0 {
		l.Quotas = backup.Quotas
	}
	return l
}

// exceededBy reports whether a backup's file is larger than the quota.
func (l ClusterLimits) exceededBy(backup fsm.Description) bool {
	quota := l.Settings["quota_bytes"]
	return quota != 0 && uint64(backup.Bytes) > quota
}

// ExceededByHistory reports whether that is so although the backup's own quota is no larger. A backup also
// holds the history and the journal, which the quota does not count.
func (l ClusterLimits) ExceededByHistory(backup fsm.Description) bool {
	own := backup.Settings.GetQuotaBytes()
	return l.exceededBy(backup) && own != 0 && own <= l.Settings["quota_bytes"]
}

// NoteLimitChanges names the settings and quotas that source, a backup or an import, replaces with other values.
func NoteLimitChanges(s *session.Session, limits, then ClusterLimits, source string) {
	for _, name := range session.SettingNames() {
		if now, known := limits.Settings[name]; known && now != then.Settings[name] {
			s.Note("warning: the %s changes the setting %s from %s to %s", source, name, session.ShownSetting(name, now), session.ShownSetting(name, then.Settings[name]))
		}
	}
	now, next := quotaTexts(limits.Quotas), quotaTexts(then.Quotas)
	all := maps.Clone(now)
	maps.Copy(all, next)
	for _, prefix := range slices.Sorted(maps.Keys(all)) {
		switch {
		case next[prefix] == "":
			s.Note("warning: the %s removes the quota of the prefix %q", source, prefix)
		case next[prefix] != now[prefix]:
			s.Note("warning: the %s sets the quota of the prefix %q to %s", source, prefix, next[prefix])
		}
	}
}

func quotaTexts(all []fsm.Quota) map[string]string {
	texts := map[string]string{}
	for _, q := range all {
		texts[q.Prefix] = quotaText(q)
	}
	return texts
}

func quotaText(q fsm.Quota) string {
	size, keys := bytesize.Format(q.MaxBytes), session.KeyCount(uint64(q.MaxKeys))
	switch {
	case q.MaxKeys == 0:
		return size
	case q.MaxBytes == 0:
		return keys
	}
	return size + " and " + keys
}

// NoteExceededPrefixes warns of the prefixes that source, a backup or an import, has left over quota.
func NoteExceededPrefixes(s *session.Session, source string, quotas []api.Quota) {
	for _, q := range quotas {
		NoteIfExceeded(s, source, fsm.Quota{Prefix: q.Prefix, MaxBytes: int64(q.MaxBytes), MaxKeys: int64(q.MaxKeys)}, fsm.Usage{Keys: q.Keys, Bytes: q.Bytes})
	}
}

// NoteIfExceeded warns if the keys from source exceed a quota.
func NoteIfExceeded(s *session.Session, source string, q fsm.Quota, used fsm.Usage) {
	if q.MaxBytes > 0 && used.Bytes > q.MaxBytes || q.MaxKeys > 0 && used.Keys > q.MaxKeys {
		s.Note("warning: the %s's keys with the prefix %q exceed its quota of %s: they stay, but new ones are refused", source, q.Prefix, quotaText(q))
	}
}

// errExceedsQuota explains that an upload does not fit the cluster's current quota.
func errExceedsQuota(s *session.Session, size int64) error {
	const mebibyte = 1 << 20
	return fmt.Errorf("the backup has %d bytes, which exceeds the cluster's quota; nothing was changed: raise it first, as with %s",
		size, s.Command("settings quota_bytes="+bytesize.Exact((size+mebibyte-1)/mebibyte*mebibyte)))
}

// ErrAccessNeedsRoot returns the refusal of a command that would replace the users.
func ErrAccessNeedsRoot(command string) error {
	return fmt.Errorf("%s -access requires the role root; nothing was changed", command)
}

// ErrNotRootInBackup means that the restore would lock out its user.
var ErrNotRootInBackup = errors.New("your user is not root in the backup; nothing was changed: log in as a user who is, adding one of that name if needed, or omit -access")
