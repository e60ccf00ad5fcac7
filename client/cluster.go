package client

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"net/url"
	"slices"
	"sync"
	"time"

	"github.com/forkbikash/keyval/client/api"
)

// Status returns the status of one node, without failing over to another. The endpoint has the
// form that [New] accepts, but need not be one of the client's endpoints.
func (c *Client) Status(ctx context.Context, endpoint string) (api.Status, error) {
	e, err := c.parseEndpoint(endpoint)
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
	if err == nil && !c.state.Load().isOther(s.ClusterID) {
		e.id.Store(s.Node.ID)
	}
	return s, err
}

// Settings returns the cluster-wide settings. All fields are set.
func (c *Client) Settings(ctx context.Context) (s api.Settings, err error) {
	err = c.getJSON(ctx, "/settings", &s)
	return s, err
}

// ChangeSettings updates the settings whose fields are not nil, on all members at once, and
// returns all settings. If a value is invalid, the error names the valid ones.
func (c *Client) ChangeSettings(ctx context.Context, changed api.Settings) (s api.Settings, err error) {
	body, err := json.Marshal(changed)
	if err != nil {
		return s, err
	}
	err = c.change(ctx, &call{method: http.MethodPatch, path: "/settings", body: body}, &s)
	return s, err
}

// Compact discards the history before revision, which itself stays readable. It returns
// [ErrCompacted] if that history is already discarded.
func (c *Client) Compact(ctx context.Context, revision uint64) error {
	body, err := json.Marshal(api.CompactRequest{Revision: revision})
	if err != nil {
		return err
	}
	_, err = c.write(ctx, &call{method: http.MethodPost, path: "/compact", body: body, bound: true})
	return err
}

// Members lists the members of the cluster as seen by any one node. It also does so if the endpoints
// belong to different clusters, which it helps to diagnose.
func (c *Client) Members(ctx context.Context) (members api.Cluster, err error) {
	err = c.getJSON(ctx, "/cluster", &members)
	if errors.Is(err, ErrSeveralClusters) {
		var a response // of a call without a state, which adopts no cluster
		if a, err = c.doWithRetries(ctx, &call{method: http.MethodGet, path: "/cluster"}); err == nil {
			err = unmarshal(a.body, &members)
		}
	}
	return members, err
}

// Timeline returns the events and figures of a period, which any one node collects from all
// members. It needs no leader. The zero query asks for the last hour. If the node reaches no
// member that knows a leader, Timeline tries the other endpoints.
func (c *Client) Timeline(ctx context.Context, q api.TimelineQuery) (t api.Timeline, err error) {
	const collecting = 2 * time.Second // the node's wait for a member that does not answer
	r := &call{method: http.MethodGet, path: "/timeline?" + q.Encode(), extraTime: collecting}
	err = c.doJSON(ctx, r, &t)
	if err != nil || !mayBeCutOff(t) || len(c.endpoints) == 1 {
		return t, err
	}
	var asking sync.WaitGroup
	defer asking.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	bodies := make(chan []byte, len(c.endpoints))
	for _, e := range c.endpoints {
		asking.Go(func() {
			a, _ := c.send(ctx, e, r, time.Now().Add(min(c.timeout, attemptTimeout)+collecting)) // a failure has no body
			bodies <- a.body
		})
	}
	for range c.endpoints {
		var other api.Timeline
		if unmarshal(<-bodies, &other) != nil {
			continue
		}
		if t = other; !mayBeCutOff(t) {
			break
		}
	}
	return t, nil
}

// mayBeCutOff reports whether t may come from the minority side of a partition.
func mayBeCutOff(t api.Timeline) bool {
	return slices.ContainsFunc(t.Members, func(m api.MemberTimeline) bool { return m.Error != "" }) &&
		!slices.ContainsFunc(t.Members, func(m api.MemberTimeline) bool { return m.Leader != "" })
}

// RemoveMember removes a member from the cluster. Unless force is true, the cluster refuses if
// too few of the other voters are responding.
func (c *Client) RemoveMember(ctx context.Context, id string, force bool) error {
	path := "/cluster/" + url.PathEscape(id)
	if force {
		path += "?force=true"
	}
	_, err := c.do(ctx, &call{method: http.MethodDelete, path: path})
	return err
}

// ChangeMember sets whether a member votes, or whether it is drained and leaves leadership to
// others. It returns the updated member.
func (c *Client) ChangeMember(ctx context.Context, id string, to api.MemberChange) (m api.Member, err error) {
	err = c.manage(ctx, &call{method: http.MethodPatch, path: "/cluster/" + url.PathEscape(id), idempotent: true}, to, &m)
	return m, err
}

// MoveLeadership transfers leadership to the member with the given id, or to the best other
// member if id is empty. It returns the new leader.
func (c *Client) MoveLeadership(ctx context.Context, id string) (leader string, err error) {
	var now api.LeadRequest
	// Without a target, a retry could move leadership back.
	err = c.manage(ctx, &call{method: http.MethodPost, path: "/leader", idempotent: id != ""}, api.LeadRequest{ID: id}, &now)
	return now.ID, err
}

// Encryption returns the progress of the cluster's migration between plain text and TLS, as
// seen by the node that answers.
func (c *Client) Encryption(ctx context.Context) (e api.Encryption, err error) {
	err = c.getJSON(ctx, "/encryption", &e)
	return e, err
}

// SetEncryption starts migrating the running cluster to a step such as
// [api.EncryptionRequire]. It returns immediately; [Client.Encryption] reports when all
// members have reached that step.
func (c *Client) SetEncryption(ctx context.Context, goal string) (e api.Encryption, err error) {
	err = c.manage(ctx, &call{method: http.MethodPut, path: "/encryption"}, map[string]string{"goal": goal}, &e)
	return e, err
}
