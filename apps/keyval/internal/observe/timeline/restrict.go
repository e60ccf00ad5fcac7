package timeline

import (
	"slices"

	"github.com/forkbikash/keyval/apps/keyval/internal/observe/oldtext"
	"github.com/forkbikash/keyval/client/api"
)

// Restrict removes from t what the client may not see, and then the events beyond limit: first the
// oldest of any kind that has more than 100, then the oldest of all. Hidden is as in [api.Timeline].
func Restrict(t *api.Timeline, hidden []string, limit int) {
	t.Hidden = hidden
	if slices.Contains(hidden, api.HiddenMetrics) {
		t.Points, t.Total = []api.Point{}, nil
		for i := range t.Members {
			t.Members[i].Points = []api.Point{}
		}
	}
	if slices.Contains(hidden, api.HiddenAccess) {
		t.Events = slices.DeleteFunc(t.Events, func(e api.TimelineEvent) bool {
			return e.Kind == api.KindUserChanged || e.Kind == api.KindRoleChanged
		})
		for i := range t.Events {
			t.Events[i].User = ""
		}
	}
	t.OmittedEvents = max(0, len(t.Events)-limit)
	t.Events = thinBursts(t.Events, t.OmittedEvents)
	t.Events = append([]api.TimelineEvent{}, t.Events[max(0, len(t.Events)-limit):]...)
}

// burstSize is the number of events of one class that a limit treats like any others.
const burstSize = 100

// thinBursts removes up to n of the oldest events of the classes that exceed burstSize.
func thinBursts(events []api.TimelineEvent, n int) []api.TimelineEvent {
	kept, dropped := classCounts{}, classCounts{}
	for _, e := range events {
		kept[classOf(e.Kind)]++
	}
	for range n {
		class := kept.largest()
		if kept[class] <= burstSize {
			break
		}
		kept[class]--
		dropped[class]++
	}
	return slices.DeleteFunc(events, func(e api.TimelineEvent) bool {
		class := classOf(e.Kind)
		dropped[class]--
		return dropped[class] >= 0
	})
}

// classOf returns the class of a kind of event. When there are too many events, the largest class
// loses its oldest, so that a burst displaces no other events. Kinds that begin and end the same
// state share a class, because one would be misleading without the other.
func classOf(kind string) string {
	switch kind {
	case api.KindLeaderLost:
		return api.KindLeaderElected
	case api.KindMemberBack:
		return api.KindMemberSilent
	case api.KindNodeStopped, api.KindNodeCrashed:
		return api.KindNodeStarted
	}
	return kind
}

// classCounts holds the number of events in each class.
type classCounts map[string]int

func (c classCounts) largest() (largest string) {
	most := 0
	for class, n := range c {
		if n > most || n == most && class < largest {
			largest, most = class, n
		}
	}
	return largest
}

// HidePrefixes removes from t the names, limits and sizes of prefixes that are not visible. Events do
// not name a prefix that is not UTF-8, so it is visible only if the empty prefix is.
func HidePrefixes(t *api.Timeline, visible func(prefix string) bool) {
	for i := range t.Events {
		if e := &t.Events[i]; isAboutPrefix(*e) && !visible(e.Subject) {
			e.Subject, e.Old, e.New, e.Message = "", "", "", namelessMessages[e.Kind]
		}
	}
}

// The reasons of an event of api.KindSpaceShort.
const (
	reasonCluster = "cluster" // it tells of no prefix, so any user may see it
	reasonPrefix  = "prefix"
)

func isAboutPrefix(e api.TimelineEvent) bool {
	switch {
	case e.Kind != api.KindSpaceShort:
		return e.Kind == api.KindQuotaChanged
	case e.Reason == "":
		return oldtext.NamesPrefix(e)
	}
	return e.Reason != reasonCluster // a later release may add reasons
}

var namelessMessages = map[string]string{
	api.KindQuotaChanged: "the quota of a prefix changed",
	api.KindSpaceShort:   "a prefix is running out of space, or is filling the cluster's quota",
}
