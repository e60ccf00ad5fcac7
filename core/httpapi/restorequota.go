package httpapi

import (
	"cmp"
	"context"
	"fmt"

	"github.com/forkbikash/keyval/core/command"
	"github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/fsm"
	"github.com/forkbikash/keyval/core/setting"
)

// The state machine installs a backup's quota even if that is only a default, which was meant for other
// machines. Replicas of all releases must agree on that, so the leader corrects it with a second entry.

// quotaPlan is what the leader must remember from before a restore to correct the quota.
type quotaPlan struct {
	id     uint64 // of the upload
	backup fsm.Description
	quota  uint64 // the cluster's
	chosen bool   // see [fsm.State.QuotaChosen]
}

// planQuota prepares [restorer.correctQuota] for a restore that is about to be proposed.
func (rs *restorer) planQuota(id uint64, backup fsm.Description) {
	rs.quota.Store(&quotaPlan{id, backup, rs.node.Status().QuotaBytes, rs.node.State().QuotaChosen()})
}

// correctQuota sets the quota to [fsm.Description.QuotaAfter] once the upload id is restored. It is safe to
// repeat. Its error tells the operator what to do.
func (rs *restorer) correctQuota(id uint64) error {
	p := rs.quota.Load()
	if p == nil || p.id != id || rs.node.State().QuotaChosen() {
		return nil
	}
	now := rs.node.Status()
	want, chosen := p.backup.QuotaAfter(p.quota, now.StateBytes), p.chosen || p.backup.SetsQuota(p.quota)
	if now.QuotaBytes != p.backup.Settings.GetQuotaBytes() || want == now.QuotaBytes && !chosen {
		return nil
	}
	// Only the replicated default can be replaced with another default.
	configure := command.Configure
	if !chosen && now.QuotaBytes == setting.Named("quota_bytes").Default {
		configure = command.ConfigureDefaults
	}
	// The restore may have used up the request's time.
	ctx, cancel := context.WithTimeout(context.Background(), rs.timeout)
	defer cancel()
	r, err := rs.node.Propose(ctx, configure(&commandpb.Settings{QuotaBytes: &want}))
	if err = cmp.Or(err, r.Err); err != nil {
		return fmt.Errorf("the cluster may have taken the backup's default quota: %w; run keyval settings quota_bytes=%d", err, want)
	}
	return nil
}
