// Package oldtext recovers codes and arguments from the English of older releases, which sent and stored
// only texts. Other packages decide by codes. The texts here are those releases', and never change.
package oldtext

import (
	"strings"
	"time"

	"github.com/forkbikash/keyval/client/api"
)

// Warnings returns the details of a node's warnings, which it derives from the texts if the node sent
// none. The code of a warning is empty if no caller needs it.
func Warnings(details []api.Warning, texts []string) []api.Warning {
	if len(details) >= len(texts) {
		return details
	}
	details = nil
	for _, text := range texts {
		details = append(details, warning(text))
	}
	return details
}

func warning(text string) (w api.Warning) {
	const silent, behind = "has not answered for ", "behind by "
	if member, rest, ok := strings.Cut(text, " "+silent); ok {
		rest, after, _ := strings.Cut(rest, "; it is removed automatically after ")
		removal, _ := time.ParseDuration(after) // 0 if it stays
		w, text = api.Warning{Code: api.WarningSilent, Member: member, RemovedAfterMS: removal.Milliseconds()}, silent+rest
	} else if member, rest, ok := strings.Cut(text, " is "+behind); ok {
		w, text = api.Warning{Code: api.WarningBehind, Member: member, Snapshot: strings.Contains(rest, " a snapshot ")}, behind+rest
	} else if strings.Contains(text, " ago and has not joined: ") {
		w.Code = api.WarningAnnounced
	} else if strings.Contains(text, "the quota of ") {
		w.Code = api.WarningQuota
	}
	w.Message, w.Remedy, _ = strings.Cut(text, ": ")
	return w
}

// FillsShare reports whether an older release's warning lacks [api.PrefixWarning.Share].
func FillsShare(w api.PrefixWarning) bool {
	return strings.HasPrefix(w.Message, "has filled its share")
}

// TimedOut reports whether an older release's probe lacks [api.PeerReach.RaftTimedOut].
func TimedOut(p api.PeerReach) bool { return strings.HasPrefix(p.RaftError, "no response within") }

// NamesPrefix reports whether an event of [api.KindSpaceShort] without a reason tells of a prefix.
func NamesPrefix(e api.TimelineEvent) bool {
	return e.Subject != "" || strings.Contains(e.Message, "a prefix ") // one that is not UTF-8
}

// Drained returns whether an event of [api.KindMemberChanged] without a subject left its member drained,
// and whether it changed that.
func Drained(e api.TimelineEvent) (drained, changed bool) {
	drained = strings.Contains(e.Message, " was drained")
	return drained, drained || strings.Contains(e.Message, " is no longer drained")
}

// WithoutUnsafeAdvice returns the reason of a failed check of the state, without the advice of releases
// before keyval rejoin, which may destroy data.
func WithoutUnsafeAdvice(reason string) string {
	if !strings.Contains(reason, "keyval rejoin") {
		reason, _, _ = strings.Cut(reason, ": ")
	}
	return reason
}
