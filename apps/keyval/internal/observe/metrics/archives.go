package metrics

import (
	"time"

	"github.com/forkbikash/keyval/client/api"
)

var archiveGauges = []gauge{
	archiveTime("keyval_archive_oldest_timestamp_seconds", "The oldest time that can be restored from the archive.",
		func(a api.Archive) time.Time { return a.From }),
	archiveTime("keyval_archive_newest_timestamp_seconds", "The newest time that can be restored from the archive.",
		func(a api.Archive) time.Time { return a.To }),
	archiveTime("keyval_archive_last_gap_timestamp_seconds", "The end of the newest period that cannot be restored, if there is one.",
		func(a api.Archive) time.Time { return a.LastGap }),
	archiveTime("keyval_archive_last_verification_timestamp_seconds", "When keyval archive verify last ran, whatever its result.",
		func(a api.Archive) time.Time { return a.Verified }),
	{
		"keyval_archive_warning", "1 for each current warning about the archive: archive_behind, archive_failing, archive_gap, archive_newer or archive_unverified.",
		[]string{"archive", "code"},
		func(l *readings, set func(float64, ...string)) {
			for _, a := range l.archives {
				for _, w := range a.Warnings {
					set(1, a.Name, w.Code)
				}
			}
		},
	},
}

func archiveTime(name, help string, field func(api.Archive) time.Time) gauge {
	return gauge{name, help, []string{"archive"}, func(l *readings, set func(float64, ...string)) {
		for _, a := range l.archives {
			if at := field(a.Archive); !at.IsZero() {
				set(float64(at.Unix()), a.Name)
			}
		}
	}}
}
