package doctor

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"maps"
	"net"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/internal/base/address"
	"github.com/forkbikash/keyval/apps/keyval/internal/security/certs"
	"github.com/forkbikash/keyval/client"
	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/client/api/pinned"
	"github.com/forkbikash/keyval/core/httpapi"
)

// maxAnswer limits how much of a response is read into memory.
const maxAnswer = 16 << 20

// A Client sends requests to nodes.
type Client struct {
	Transport http.RoundTripper
	// Header holds the credentials. It is sent only over HTTPS or to a loopback address.
	Header http.Header
	// ClusterID optionally names the cluster to examine. Endpoints of others are then only reported.
	ClusterID string
	// Earlier is an optional earlier examination of the same cluster. If it is recent, log store
	// latency is computed since then, which avoids sampling for a second.
	Earlier *Examination
	// Fallback optionally returns the URLs of other members, which are asked for the membership if
	// no endpoint reports it.
	Fallback func() []string
	// URLOf optionally returns the URL of a member, or "" if it is unknown. By default, members are
	// asked at their HTTP addresses.
	URLOf func(api.Member) string
}

// An answer is a response, with the local times at which the request was sent and the response
// arrived.
type answer struct {
	body           []byte
	header         http.Header
	sent, received time.Time
}

// clusterID returns the responding node's cluster, or "" if that is unknown. A node names it even
// when it refuses a request.
func (a *answer) clusterID() string {
	if a == nil {
		return ""
	}
	return a.header.Get(api.HeaderCluster)
}

// get sends a GET request to the node at base. An error status is returned as a [*client.Error],
// together with the response.
func (cl *Client) get(ctx context.Context, base, path string) (*answer, error) {
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, base+path, nil)
	if err != nil {
		return nil, err
	}
	if maySendCredentials(r.URL) {
		maps.Copy(r.Header, cl.Header)
	}
	got := &answer{sent: time.Now()}
	resp, err := cl.Transport.RoundTrip(r)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close() //nolint:errcheck // read-only
	got.received, got.header = time.Now(), resp.Header
	if got.body, err = io.ReadAll(io.LimitReader(resp.Body, maxAnswer)); err != nil {
		return nil, err
	}
	if resp.StatusCode == http.StatusOK || path == "/readyz" && resp.StatusCode == http.StatusServiceUnavailable {
		return got, nil
	}
	refused := new(client.Error)
	if json.Unmarshal(got.body, &refused.Problem) != nil || refused.Code == "" {
		refused.Problem = api.Problem{Code: "no_node", Detail: "the server is not a keyval node: " + resp.Status}
	}
	refused.Status = resp.StatusCode
	return got, refused
}

// Timeline requests GET /timeline from the node at base.
func (cl *Client) Timeline(ctx context.Context, base string, q api.TimelineQuery) (*api.Timeline, error) {
	return decode[api.Timeline](cl.get(ctx, base, "/timeline?"+q.Encode()))
}

// decode unmarshals a JSON response.
func decode[T any](a *answer, err error) (*T, error) {
	if err != nil {
		return nil, err
	}
	v := new(T)
	if err := json.Unmarshal(a.body, v); err != nil {
		return nil, errors.New("the server is not a keyval node: its response is not JSON")
	}
	return v, nil
}

func maySendCredentials(u *url.URL) bool {
	host := u.Host
	if u.Port() == "" {
		host += ":80"
	}
	return u.Scheme == "https" || address.IsLoopback(host)
}

// FailureReason briefly explains why a request to a member failed.
func FailureReason(err error) string {
	var refused *client.Error
	switch {
	case isTimeout(err):
		return "timed out"
	case certs.CausedByPlaceholder(err):
		return pinned.ErrNotReady.Error()
	case isThrottled(err):
		return "the rate limit refuses requests from this client"
	case errors.As(err, &refused) && refused.Status == http.StatusForbidden:
		return "requires a user with the metrics permission"
	case errors.As(err, &refused):
		reason, _, _ := strings.Cut(refused.Detail, httpapi.AdviceLogIn)
		return reason
	}
	if reason, _ := certs.ExplainError(err); reason != "" {
		return reason
	}
	return address.PlainError(err).Error()
}

// isUnavailable reports whether err means that a node is running but not serving.
func isUnavailable(err error) bool {
	return hasStatus(err, http.StatusServiceUnavailable) || certs.CausedByPlaceholder(err)
}

// isThrottled reports whether a node's rate limit has refused a request.
func isThrottled(err error) bool { return hasStatus(err, http.StatusTooManyRequests) }

func hasStatus(err error, status int) bool {
	var refused *client.Error
	return errors.As(err, &refused) && refused.Status == status
}

func isTimeout(err error) bool {
	var failed net.Error
	return errors.As(err, &failed) && failed.Timeout()
}
