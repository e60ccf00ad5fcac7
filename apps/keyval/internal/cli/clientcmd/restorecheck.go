package clientcmd

// This file predicts whether a cluster accepts a backup, and how that changes its limits.

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/core/access"
	"github.com/forkbikash/keyval/core/fsm"
	"github.com/forkbikash/keyval/storage/bytesize"
)

// clusterLimits are the settings of a cluster, and the quotas of prefixes that the user can see.
type clusterLimits struct {
	settings map[string]uint64
	quotas   []fsm.Quota
}

func (s *session) readLimits(ctx context.Context) (clusterLimits, error) {
	// This read is linearizable, so the node then has the current settings too.
	quotas, _ := s.Quotas(ctx) // they never stop a restore
	settings, err := s.Settings(ctx)
	if err != nil {
		return clusterLimits{}, err
	}
	l := clusterLimits{settings: settingValues(settings)}
	for _, q := range quotas {
		l.quotas = append(l.quotas, fsm.Quota{Prefix: q.Prefix, MaxBytes: int64(q.MaxBytes), MaxKeys: int64(q.MaxKeys)})
	}
	return l, nil
}

// after returns the limits that apply once the backup is restored.
func (l clusterLimits) after(backup fsm.Description, exact bool) clusterLimits {
	quota := backup.QuotaAfter(l.settings["quota_bytes"], 0)
	l.settings = maps.Clone(l.settings)
	take := func(f protoreflect.FieldDescriptor, v protoreflect.Value) bool {
		l.settings[string(f.Name())] = v.Uint()
		return true
	}
	if exact {
		fsm.New().Settings().ProtoReflect().Range(take) // the defaults
	}
	if backup.Settings.ProtoReflect().Range(take); !exact {
		l.settings["quota_bytes"] = quota
	}
	if exact || len(backup.Quotas) > 0 {
		l.quotas = backup.Quotas
	}
	return l
}

// exceededBy reports whether a backup's file is larger than the quota.
func (l clusterLimits) exceededBy(backup fsm.Description) bool {
	quota := l.settings["quota_bytes"]
	return quota != 0 && uint64(backup.Bytes) > quota
}

// exceededByHistory reports whether that is so although the backup's own quota is no larger. A backup also
// holds the history and the journal, which the quota does not count.
func (l clusterLimits) exceededByHistory(backup fsm.Description) bool {
	own := backup.Settings.GetQuotaBytes()
	return l.exceededBy(backup) && own != 0 && own <= l.settings["quota_bytes"]
}

// noteLimitChanges names the settings and quotas that source, a backup or an import, replaces with other values.
func (s *session) noteLimitChanges(limits, then clusterLimits, source string) {
	for _, name := range settingNames() {
		if now, known := limits.settings[name]; known && now != then.settings[name] {
			s.note("warning: the %s changes the setting %s from %s to %s", source, name, shownSetting(name, now), shownSetting(name, then.settings[name]))
		}
	}
	now, next := quotaTexts(limits.quotas), quotaTexts(then.quotas)
	all := maps.Clone(now)
	maps.Copy(all, next)
	for _, prefix := range slices.Sorted(maps.Keys(all)) {
		switch {
		case next[prefix] == "":
			s.note("warning: the %s removes the quota of the prefix %q", source, prefix)
		case next[prefix] != now[prefix]:
			s.note("warning: the %s sets the quota of the prefix %q to %s", source, prefix, next[prefix])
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
	size, keys := bytesize.Format(q.MaxBytes), keyCount(uint64(q.MaxKeys))
	switch {
	case q.MaxKeys == 0:
		return size
	case q.MaxBytes == 0:
		return keys
	}
	return size + " and " + keys
}

// noteExceeded warns of each quota that the backup's keys exceed. They are restored nevertheless.
func (r *restorer) noteExceeded(used *backupUsage) {
	then := r.limits.after(r.backup, r.options.Exact)
	quota := then.settings["quota_bytes"]
	if !r.options.Exact {
		quota = r.backup.QuotaAfter(r.limits.settings["quota_bytes"], used.bytes)
	}
	r.noteQuota(quota, used.bytes)
	for _, q := range then.quotas {
		r.noteIfExceeded("backup", q, *used.prefixes[q.Prefix])
	}
}

// noteExceededNow is noteExceeded after the restore at revision, for a backup whose keys were not
// counted. It ignores errors: the restore has succeeded, and may have ended the login.
func (r *restorer) noteExceededNow(ctx context.Context, revision uint64) {
	quotas, _ := r.Quotas(ctx) // linearizable, so at least one endpoint then has the revision
	answers, _ := askAll(ctx, r.Client, r.endpoints)
	if i := slices.IndexFunc(answers, func(a api.Status) bool { return a.Usage != nil && a.Revision >= revision }); i >= 0 {
		r.noteQuota(answers[i].Usage.QuotaBytes, answers[i].Usage.StateBytes)
	}
	r.noteExceededPrefixes("backup", quotas)
}

// noteExceededPrefixes warns of the prefixes that source, a backup or an import, has left over quota.
func (s *session) noteExceededPrefixes(source string, quotas []api.Quota) {
	for _, q := range quotas {
		s.noteIfExceeded(source, fsm.Quota{Prefix: q.Prefix, MaxBytes: int64(q.MaxBytes), MaxKeys: int64(q.MaxKeys)}, fsm.Usage{Keys: q.Keys, Bytes: q.Bytes})
	}
}

// noteQuota warns if the quota after the restore is not the announced one, or is exceeded.
func (r *restorer) noteQuota(quota, used uint64) {
	const name = "quota_bytes"
	if announced := r.limits.after(r.backup, r.options.Exact).settings[name]; quota != announced {
		r.note("warning: for the backup's data, the setting %s changes from %s to %s", name, shownSetting(name, announced), shownSetting(name, quota))
	}
	if quota != 0 && used > quota {
		r.note("warning: the backup's data exceeds its own quota_bytes: it stays, but new keys are refused")
	}
}

func (s *session) noteIfExceeded(source string, q fsm.Quota, used fsm.Usage) {
	if q.MaxBytes > 0 && used.Bytes > q.MaxBytes || q.MaxKeys > 0 && used.Keys > q.MaxKeys {
		s.note("warning: the %s's keys with the prefix %q exceed its quota of %s: they stay, but new ones are refused", source, q.Prefix, quotaText(q))
	}
}

// errExceedsQuota explains that an upload does not fit the cluster's current quota.
func errExceedsQuota(size int64) error {
	const mebibyte = 1 << 20
	return fmt.Errorf("the backup has %d bytes, which exceeds the cluster's quota; nothing was changed: raise it first, as with keyval settings quota_bytes=%s",
		size, bytesize.Exact((size+mebibyte-1)/mebibyte*mebibyte))
}

// checkAccepted returns the reason for which the cluster would reject the backup, or nil. It repeats
// the cluster's own checks, because its dry run knows only the sizes.
func (r *restorer) checkAccepted(ctx context.Context, self api.Self) error {
	root := slices.Contains(self.Roles, access.Root)
	switch {
	case self.Enforced && !root && r.options.Access:
		return errAccessNeedsRoot("restore")
	case self.Enforced && !root && !slices.Contains(self.Rights, "backup"):
		return errors.New("a restore requires the backup permission; nothing was changed")
	}
	return nil
}

func errAccessNeedsRoot(command string) error {
	return fmt.Errorf("%s -access requires the role root; nothing was changed", command)
}

var errNotRootInBackup = errors.New("your user is not root in the backup; nothing was changed: log in as a user who is, adding one of that name if needed, or omit -access")

// checkStaysRoot rejects a backup whose users would lock out the user who restores them.
func (r *restorer) checkStaysRoot(self api.Self) error {
	if !r.options.Access || !self.Enforced || self.Name == "" {
		return nil
	}
	if !slices.Contains(self.Roles, access.Root) {
		return errAccessNeedsRoot("restore")
	}
	for _, u := range r.backup.Access.Users {
		if u.GetName() == self.Name && slices.Contains(u.GetRoles(), access.Root) {
			return nil
		}
	}
	return errNotRootInBackup
}
