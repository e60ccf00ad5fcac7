// Package oldtext recovers codes and arguments from the English of the timeline events that older releases
// have stored. Nothing else may parse a message.
package oldtext

import (
	"strings"

	"github.com/forkbikash/keyval/client/api"
)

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
