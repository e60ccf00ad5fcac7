package client

import (
	"context"
	"encoding/json"
	"net/http"
	"net/url"
	"time"

	"github.com/forkbikash/keyval/client/api"
)

// Status asks one node how it is, and no other in its place. The endpoint is as
// [New] takes it, and need not be one that the client was given.
func (c *Client) Status(ctx context.Context, endpoint string) (api.Status, error) {
	e, err := parseEndpoint(endpoint)
	if err != nil {
		return api.Status{}, err
	}
	return c.status(ctx, e, c.timeout)
}

func (c *Client) status(ctx context.Context, e *endpoint, within time.Duration) (s api.Status, err error) {
	a, err := c.send(ctx, e, &call{method: http.MethodGet, path: "/status"}, time.Now().Add(within))
	if err == nil {
		err = unmarshal(a.body, &s)
	}
	return s, err
}

// Settings are what all members share, as any node knows them: each field is set.
func (c *Client) Settings(ctx context.Context) (s api.Settings, err error) {
	err = c.getJSON(ctx, "/settings", &s)
	return s, err
}

// ChangeSettings changes the settings whose fields are set, on all members at once,
// and returns all of them. The error of a value that a setting cannot have says which
// it can.
func (c *Client) ChangeSettings(ctx context.Context, changed api.Settings) (s api.Settings, err error) {
	body, err := json.Marshal(changed)
	if err != nil {
		return s, err
	}
	err = c.change(ctx, &call{method: http.MethodPatch, path: "/settings", body: body}, &s)
	return s, err
}

// Compact gives up the history before a revision, which can still be read. The error is
// [ErrCompacted] if that was done before.
func (c *Client) Compact(ctx context.Context, revision uint64) error {
	body, err := json.Marshal(api.CompactRequest{Revision: revision})
	if err != nil {
		return err
	}
	_, err = c.write(ctx, &call{method: http.MethodPost, path: "/compact", body: body, bound: true})
	return err
}

// Members lists the members of the cluster, as any node knows them.
func (c *Client) Members(ctx context.Context) (members api.Cluster, err error) {
	err = c.getJSON(ctx, "/cluster", &members)
	return members, err
}

// RemoveMember takes a member out of the cluster, by its id. That is refused where
// too few of the other voters answer at the moment, unless it is forced.
func (c *Client) RemoveMember(ctx context.Context, id string, force bool) error {
	path := "/cluster/" + url.PathEscape(id)
	if force {
		path += "?force=true"
	}
	_, err := c.do(ctx, &call{method: http.MethodDelete, path: path})
	return err
}

// ChangeMember changes what a member does in the cluster, by its id: whether it votes, or whether it
// is drained and leaves it to others to lead. It returns the member as it is then.
func (c *Client) ChangeMember(ctx context.Context, id string, to api.MemberChange) (m api.Member, err error) {
	err = c.manage(ctx, &call{method: http.MethodPatch, path: "/cluster/" + url.PathEscape(id), again: true}, to, &m)
	return m, err
}

// MoveLeadership has another member lead, by its id; empty is the best of the others. It returns
// who does.
func (c *Client) MoveLeadership(ctx context.Context, id string) (leader string, err error) {
	var now api.LeadRequest
	// Moved twice to any other, it may come back.
	err = c.manage(ctx, &call{method: http.MethodPost, path: "/leader", again: id != ""}, api.LeadRequest{ID: id}, &now)
	return now.ID, err
}

// Encryption says how far the cluster is on its way between plain text and TLS, as the node that
// answers knows it.
func (c *Client) Encryption(ctx context.Context) (e api.Encryption, err error) {
	err = c.getJSON(ctx, "/encryption", &e)
	return e, err
}

// SetEncryption has the cluster go to a step, such as [api.EncryptionRequire], while it serves. It
// returns at once: [Client.Encryption] tells when all members are there.
func (c *Client) SetEncryption(ctx context.Context, goal string) (e api.Encryption, err error) {
	err = c.manage(ctx, &call{method: http.MethodPut, path: "/encryption"}, map[string]string{"goal": goal}, &e)
	return e, err
}
