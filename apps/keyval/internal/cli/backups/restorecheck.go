package backups

import (
	"context"
	"errors"
	"slices"

	"github.com/forkbikash/keyval/apps/keyval/internal/cli/replace"
	"github.com/forkbikash/keyval/apps/keyval/internal/cli/session"
	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/core/access"
)

// noteExceeded warns of each quota that the backup's keys exceed. They are restored nevertheless.
func (r *restorer) noteExceeded(used *backupUsage) {
	then := r.limits.After(r.Backup, r.Options.Exact)
	quota := then.Settings["quota_bytes"]
	if !r.Options.Exact {
		quota = r.Backup.QuotaAfter(r.limits.Settings["quota_bytes"], used.bytes)
	}
	r.noteQuota(quota, used.bytes)
	for _, q := range then.Quotas {
		replace.NoteIfExceeded(r.Session, "backup", q, *used.prefixes[q.Prefix])
	}
}

// noteExceededNow is noteExceeded after the restore at revision, for a backup whose keys were not
// counted. It ignores errors: the restore has succeeded, and may have ended the login.
func (r *restorer) noteExceededNow(ctx context.Context, revision uint64) {
	quotas, _ := r.Quotas(ctx) // linearizable, so at least one endpoint then has the revision
	answers, _ := session.AskAll(ctx, r.Client, r.Endpoints)
	if i := slices.IndexFunc(answers, func(a api.Status) bool { return a.Usage != nil && a.Revision >= revision }); i >= 0 {
		r.noteQuota(answers[i].Usage.QuotaBytes, answers[i].Usage.StateBytes)
	}
	replace.NoteExceededPrefixes(r.Session, "backup", quotas)
}

// noteQuota warns if the quota after the restore is not the announced one, or is exceeded.
func (r *restorer) noteQuota(quota, used uint64) {
	const name = "quota_bytes"
	if announced := r.limits.After(r.Backup, r.Options.Exact).Settings[name]; quota != announced {
		r.Note("warning: for the backup's data, the setting %s changes from %s to %s", name, session.ShownSetting(name, announced), session.ShownSetting(name, quota))
	}
	if quota != 0 && used > quota {
		r.Note("warning: the backup's data exceeds its own quota_bytes: it stays, but new keys are refused")
	}
}

// checkAccepted returns the reason for which the cluster would reject the backup, or nil. It repeats
// the cluster's own checks, because its dry run knows only the sizes.
func (r *restorer) checkAccepted(self api.Self) error {
	root := slices.Contains(self.Roles, access.Root)
	switch {
	case self.Enforced && !root && r.Options.Access:
		return replace.ErrAccessNeedsRoot("restore")
	case self.Enforced && !root && !slices.Contains(self.Rights, "backup"):
		return errors.New("a restore requires the backup permission; nothing was changed")
	}
	return nil
}

// checkStaysRoot rejects a backup whose users would lock out the user who restores them.
func (r *restorer) checkStaysRoot(self api.Self) error {
	if !r.Options.Access || !self.Enforced || self.Name == "" {
		return nil
	}
	if !slices.Contains(self.Roles, access.Root) {
		return replace.ErrAccessNeedsRoot("restore")
	}
	for _, u := range r.Backup.Access.Users {
		if u.GetName() == self.Name && slices.Contains(u.GetRoles(), access.Root) {
			return nil
		}
	}
	return replace.ErrNotRootInBackup
}
