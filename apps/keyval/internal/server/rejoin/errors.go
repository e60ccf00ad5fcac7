package rejoin

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/forkbikash/keyval/apps/keyval/internal/base/address"
	"github.com/forkbikash/keyval/apps/keyval/internal/security/certs"
	"github.com/forkbikash/keyval/apps/keyval/internal/server/membership"
	"github.com/forkbikash/keyval/client/api/pinned"
)

var errNoLeader = errors.New("it has no leader")

// A noLeaderError says for each address why it led to no leader.
type noLeaderError struct {
	reasons  []string
	remedy   string // for a node that would answer with other credentials
	mayElect bool   // a node is up, and may have a leader soon

	running []string // IDs of the members of the node's cluster that answer, but have no leader
}

func (e *noLeaderError) Error() string {
	text := "no leader can be reached (" + strings.Join(e.reasons, "; ") + ")"
	if e.remedy != "" {
		text += ": " + e.remedy
	}
	return text
}

func (e *noLeaderError) add(addr string, err error) {
	const needsToken = "for a secured cluster, create a token with keyval token join, and pass it with -join-token-file"
	why := err.Error()
	if u := (*url.Error)(nil); errors.As(err, &u) {
		why = address.PlainError(u.Err).Error()
	}
	var refused *membership.Refusal
	switch {
	case errors.Is(err, errNoLeader), membership.NoLeader(err):
		why, e.mayElect = errNoLeader.Error(), true
	case membership.Starting(err), certs.CausedByPlaceholder(err), errors.Is(err, pinned.ErrNotReady):
		why = "it is starting, or waiting for its cluster"
	case membership.WasRemoved(err):
		why, e.remedy = "it no longer accepts this node's certificate", needsToken
	case errors.As(err, &refused):
		why, _, _ = strings.Cut(refused.Reason(), ": ")
		e.remedy = needsToken + "; for any other, use -ca, -cert and -key if it serves HTTPS, and -token-file if it requires a login"
	case errors.As(err, new(tls.RecordHeaderError)), errors.Is(err, http.ErrSchemeMismatch):
		why, e.remedy = "it serves plain HTTP", "to join a cluster without TLS, add -plain"
	case errors.As(err, new(x509.UnknownAuthorityError)), errors.Is(err, pinned.ErrOtherAuthority):
		why, e.remedy = "its certificate is from another CA", needsToken+"; for any other, use -ca"
	}
	if reason := strings.TrimPrefix(addr, membership.RaftScheme) + ": " + why; !slices.Contains(e.reasons, reason) {
		e.reasons = append(e.reasons, reason)
	}
}

func mayElect(err error) bool {
	var failed *noLeaderError
	return errors.As(err, &failed) && failed.mayElect
}

// ClusterLost reports whether an error of [Find] may mean that there is no cluster left to join.
func ClusterLost(err error) bool {
	var failed *noLeaderError
	return errors.Is(err, ErrNoPeers) || errors.As(err, &failed) && failed.remedy == ""
}

// Running returns the members that answered without a leader, if that caused an error of [Find]. Each has its
// log, or it would not have started.
func Running(err error) (ids []string) {
	if failed, ok := errors.AsType[*noLeaderError](err); ok {
		return failed.running
	}
	return nil
}
