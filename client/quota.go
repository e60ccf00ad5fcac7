package client

import (
	"context"
	"encoding/json"
	"net/http"
	"net/url"
	"strconv"

	"github.com/forkbikash/keyval/client/api"
)

// Usage reports the largest and the busiest prefixes one level below prefix, up to limit of each; 0
// means 20. Any node answers from its own state, without a leader.
func (c *Client) Usage(ctx context.Context, prefix string, limit int) (r api.UsageReport, err error) {
	query := url.Values{"prefix": {prefix}, "consistency": {"stale"}}
	if limit != 0 {
		query.Set("limit", strconv.Itoa(limit))
	}
	err = c.getJSON(ctx, "/usage?"+query.Encode(), &r)
	return r, err
}

// Quotas lists the quotas of the prefixes that the user may read, or all if the user may set them.
func (c *Client) Quotas(ctx context.Context) ([]api.Quota, error) {
	var all api.Quotas
	err := c.getJSON(ctx, "/quotas"+linearizableQuery, &all)
	return all.Quotas, err
}

// SetQuota limits the keys that begin with prefix, and replaces the prefix's previous limits. A write
// that would exceed them fails with an [*Error] whose code is "prefix_quota_exceeded".
func (c *Client) SetQuota(ctx context.Context, prefix string, limits api.QuotaLimits) (q api.Quota, err error) {
	body, err := json.Marshal(limits)
	if err == nil {
		err = c.change(ctx, &call{method: http.MethodPut, path: "/quotas?prefix=" + url.QueryEscape(prefix), body: body}, &q)
	}
	return q, err
}

// RemoveQuota removes the quota of a prefix. It is an error if there is none.
func (c *Client) RemoveQuota(ctx context.Context, prefix string) error {
	return c.change(ctx, &call{method: http.MethodDelete, path: "/quotas?prefix=" + url.QueryEscape(prefix)}, new(api.WriteResponse))
}
