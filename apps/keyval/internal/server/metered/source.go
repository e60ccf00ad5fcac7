package metered

import (
	"context"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/internal/observe/metrics"
	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/fsm"
	"github.com/forkbikash/keyval/core/httpapi"
	"github.com/forkbikash/keyval/core/node"
)

// source returns what a scrape reads.
func (a *Addon) source(o *httpapi.Options) metrics.Source {
	return metrics.Source{
		Node: a.Node, Usage: o.Usage, Checks: o.Checks, Version: a.cfg.Version,
		Settings: a.settingsInEffect, Age: a.stateAge, Activity: a.activity, Certificates: a.Security.Certificates,
		Prefixes: a.prefixes, PublicPrefixes: a.cfg.MetricsPrefixes, DroppedLogLines: a.Logs.Dropped, Archives: a.archives,
		Others: a.Others,
	}
}

func (a *Addon) settingsInEffect() *commandpb.Settings {
	settings := a.Node.State().Settings()
	settings.ReservePercent = new(a.Node.State().Reserve().Percent) // the default depends on the keys
	return settings
}

func (a *Addon) prefixes() (fsm.UsageReport, []api.PrefixWarning) {
	status := a.Node.Status()
	return a.Space.Report(), a.Space.Outlook(status.StateBytes, status.QuotaBytes).Warnings
}

// stateAge returns an upper bound on the staleness of this node's state, if one is known.
func (a *Addon) stateAge() (age time.Duration, known bool) {
	age, err := a.Node.ReadBarrier(context.Background(), node.ReadOptions{}) // does not block
	return age, err == nil && age != node.UnknownAge
}

func (a *Addon) archives() []api.ArchiveStatus {
	if h := a.api.Load(); h != nil {
		return h.Archives()
	}
	return nil
}

func (a *Addon) activity() httpapi.Activity {
	if h := a.api.Load(); h != nil {
		return h.Activity()
	}
	return httpapi.Activity{}
}
