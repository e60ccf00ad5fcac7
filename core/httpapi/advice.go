package httpapi

import (
	"net/http"
	"regexp"
	"strings"
	"sync"

	"github.com/forkbikash/keyval/client/api"
)

// Advice in the detail of a problem that the command line replaces with its own, because it suits only HTTP
// clients, or only one request of several. Nodes of earlier releases send the same words.
const (
	AdviceUnchanged     = "; nothing was changed"
	AdviceCheck         = ": it may have taken effect, or may yet. Check"
	AdviceLogIn         = "; log in with "
	AdviceMoreMembers   = "too few members are up or reachable"
	AdviceNoMinRevision = ". Read without min_revision"
	AdviceMinRevision   = " of this node: give min_revision, too, to wait for it"
	AdviceStale         = ". To read this node's own copy, which may be outdated, use ?consistency=stale"
	AdviceReadAgain     = ". Read the keys again"
	AdviceAnswered      = ". This request changed nothing. If it was never sent before, send it again with the " + api.HeaderAnswered + " of this response"
)

const adviceOnRead = ": try again soon, or ask another node"

// advice follows the text of an error with that code. The default is that nothing was changed.
var advice = map[string]string{
	api.CodeOutcomeUnknown:     AdviceCheck + " before you send it again",
	api.CodeNotCaughtUp:        adviceOnRead,
	api.CodeTooStale:           adviceOnRead,
	api.CodeRevisionNotReached: adviceOnRead,
	api.CodeNotLeader:          AdviceUnchanged + ", send the request there",
	api.CodeNoLeader:           AdviceUnchanged + ". Try again soon. If this persists, " + AdviceMoreMembers,
	api.CodeBusy:               AdviceUnchanged + ", try again",
	api.CodeShuttingDown:       AdviceUnchanged + ", try another node",
	api.CodeUnauthorized:       howToLogIn,

	api.CodeKeyNotFound:   ", so there is nothing to keep" + AdviceUnchanged,
	api.CodeLeaseNotFound: ": it expired, was revoked or was never granted" + AdviceUnchanged,
	api.CodeQuotaExceeded: " (the setting quota_bytes, which PATCH /settings changes)" + AdviceUnchanged,
	api.CodeQuotaNotFound: "; list the quotas to see their prefixes",

	api.CodeIdempotencyKeyReused:  AdviceUnchanged + ": choose a new key for each write",
	api.CodeIdempotencyKeyExpired: ": too many other writes have completed since, or a backup was restored" + AdviceAnswered,
	api.CodeAnswerGone:            ": this time nothing was changed",
	api.CodeSessionNotFound:       ": it was closed, was evicted or had too many unacknowledged responses. This request changed nothing; the outcome of an earlier one with the same number is unknown",
	api.CodeRequestAcknowledged:   AdviceUnchanged + ": give each write its own number",
	api.CodeSessionFull:           AdviceUnchanged + ": acknowledge the responses that you have received",

	api.CodeRestorationLost: AdviceUnchanged + ": start again from the first part",
	api.CodeArchiveNotFound: "; keyval doctor lists the archives",
	api.CodeInvalidArchive:  "; remove a retired one with keyval archive forget",

	api.CodeBeforeHistory:      ": choose a later time",
	api.CodeDiscardedByRestore: ": choose a time outside that gap",
	api.CodeChanged:            AdviceUnchanged + ": review the differences again",
	api.CodeHistoryIncomplete:  AdviceUnchanged + ": choose a later time, or make the revert partial to leave those keys out",

	// The text of these says enough.
	api.CodeEmptyKey: "", api.CodeValueTooLarge: "", api.CodeTooManyOperations: "", api.CodeTooManyAttempts: "",
	api.CodeCommandRefused: "", api.CodeInternal: "",
}

// howToLogIn ends the detail of each 401.
const howToLogIn = AdviceLogIn + loginCommand + ", or send an Authorization header with a Bearer token or Basic credentials"

const loginCommand = "keyval login URL"

// plainHost matches a Host header that is safe to paste into a shell.
var plainHost = sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(`^[\w.:\[\]-]{1,260}$`) })

// withLoginURL puts the address of the request into the advice to log in.
func withLoginURL(detail string, r *http.Request) string {
	if r.TLS == nil || !plainHost().MatchString(r.Host) {
		return detail
	}
	return strings.Replace(detail, loginCommand, "keyval login https://"+r.Host, 1)
}
