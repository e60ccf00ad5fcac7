package httpapi

import (
	"cmp"
	"context"
	"math"
	"net/http"
	"slices"

	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/core/access"
	"github.com/forkbikash/keyval/core/command"
	"github.com/forkbikash/keyval/core/fsm"
	"github.com/forkbikash/keyval/core/node"
	"github.com/forkbikash/keyval/core/service"
)

const (
	defaultUsageParts = 20
	maxUsageParts     = 500
)

type viewerKey struct{}

func withViewer(ctx context.Context, c *service.Caller) context.Context {
	return context.WithValue(ctx, viewerKey{}, c)
}

// VisiblePrefixes returns a function that reports whether a response may name a prefix. Ctx is the context
// that Metrics, Overview or Timeline of [Options] is called with. In any other, no prefix is visible.
func VisiblePrefixes(ctx context.Context) func(prefix string) bool {
	if c, found := ctx.Value(viewerKey{}).(*service.Caller); found {
		return c.MaySeePrefix
	}
	return func(string) bool { return false }
}

type usageArgs struct {
	prefix string
	limit  int
}

func parseGetUsage(r *http.Request, _ string) (a usageArgs, o node.ReadOptions, err error) {
	p := parseParameters(r.URL.RawQuery)
	a = usageArgs{p.text("prefix"), cmp.Or(int(p.number("limit", "a number from 1 to 500", 1, maxUsageParts)), defaultUsageParts)}
	if p.err != nil {
		return a, o, p.err
	}
	o, err = parseReadOptions(r.URL.RawQuery, node.ReadStale)
	return a, o, err
}

func (h *Handler) getUsage(w *response, r *http.Request, a usageArgs, info readInfo) error {
	w.setStateHeaders(info)
	report := h.node.State().Usage(fsm.UsageQuery{Prefix: a.prefix, Now: h.opts.Now()})
	visible, err := w.caller.VisibleRanges(r.Context())
	if err != nil {
		return err
	}
	busy := func(p fsm.PrefixUsage) bool {
		return p.Writes > 0 && p.Writes >= report.Total.Writes/float64(a.limit+1)
	}
	parts := slices.DeleteFunc(report.Parts, func(p fsm.PrefixUsage) bool { return !visible(p.Range()) || p.Keys == 0 && !busy(p) })
	rest := parts[min(a.limit, len(parts)):]
	slices.SortStableFunc(rest, func(a, b fsm.PrefixUsage) int { return cmp.Compare(b.Writes, a.Writes) })
	resp := api.UsageReport{Parts: []api.PrefixUsage{}, WindowSeconds: report.Window.Seconds(), Estimated: report.Estimated}
	for i, p := range parts[:min(2*a.limit, len(parts))] {
		if i < a.limit || busy(p) {
			resp.Parts = append(resp.Parts, wireUsage(p))
		}
	}
	if resp.More = len(resp.Parts) < len(parts); visible(report.Total.Range()) {
		resp.Total, resp.More = new(wireUsage(report.Total)), resp.More || report.Partial
		if a.prefix == "" && report.Leases.Count > 0 {
			resp.Leases = &api.LeaseUsage{Count: report.Leases.Count, Bytes: report.Leases.Bytes}
		}
	}
	return w.sendJSON(http.StatusOK, typeJSON, resp)
}

func wireUsage(p fsm.PrefixUsage) api.PrefixUsage {
	round := func(rate float64) float64 { return float64(int64(math.Round(1000*rate))) / 1000 }
	return api.PrefixUsage{Prefix: p.Prefix, IsKey: p.IsKey, Keys: p.Keys, Bytes: p.Bytes, WritesPerSecond: round(p.Writes), GrowthPerSecond: round(p.Growth)}
}

func (h *Handler) getQuotas(w *response, r *http.Request, _ string, info readInfo) error {
	w.setStateHeaders(info)
	all, err := h.visibleQuotas(w, r, "")
	if err != nil {
		return err
	}
	return w.sendJSON(http.StatusOK, typeJSON, api.Quotas{Quotas: all})
}

// visibleQuotas returns the quotas that the caller may see: that of one prefix, or all if it is empty.
func (h *Handler) visibleQuotas(w *response, r *http.Request, prefix string) ([]api.Quota, error) {
	visible, err := w.caller.VisibleRanges(r.Context())
	if err != nil {
		return nil, err
	}
	all, manages := []api.Quota{}, w.caller.Meets(access.NeedsSettings) == nil
	quotas, used := h.node.State().Quotas()
	for i, q := range quotas {
		if (prefix == "" || q.Prefix == prefix) && (manages || visible(fsm.Prefix(q.Prefix))) {
			limits := api.QuotaLimits{MaxBytes: uint64(q.MaxBytes), MaxKeys: uint64(q.MaxKeys)}
			all = append(all, api.Quota{Prefix: q.Prefix, QuotaLimits: limits, Keys: used[i].Keys, Bytes: used[i].Bytes})
		}
	}
	return all, nil
}

func parseQuotaPrefix(r *http.Request, _ string) (string, error) {
	p := parseParameters(r.URL.RawQuery)
	prefix := p.text("prefix")
	if prefix == "" {
		p.fail("a quota needs a prefix, such as team/; the setting quota_bytes limits all keys")
	}
	return prefix, p.err
}

func (h *Handler) putQuota(_ *response, r *http.Request, prefix string, body []byte) (proposal, error) {
	const example = `{"max_bytes":536870912,"max_keys":100000}`
	var limits api.QuotaLimits
	if err := decodeObject(body, &limits, example); err != nil {
		return proposal{}, err
	}
	if limits == (api.QuotaLimits{}) {
		return proposal{}, badRequest(api.CodeInvalidQuota, "a quota needs a limit above 0: send a JSON object such as %s, or use DELETE to remove the quota", example)
	}
	return proposal{command: command.SetQuota([]byte(prefix), limits.MaxBytes, limits.MaxKeys), reply: func(w *response, _ fsm.Result) error {
		q := api.Quota{Prefix: prefix, QuotaLimits: limits}
		set, _ := h.visibleQuotas(w, r, prefix) // the quota is set, even if the user has just lost access
		if len(set) > 0 {
			q.Keys, q.Bytes = set[0].Keys, set[0].Bytes
		}
		return w.sendJSON(http.StatusOK, typeJSON, q)
	}}, nil
}

func deleteQuota(_ *response, _ *http.Request, prefix string, _ []byte) (proposal, error) {
	return proposal{command: command.SetQuota([]byte(prefix), 0, 0), reply: sendWritten}, nil
}
