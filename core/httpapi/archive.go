package httpapi

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"
	"unicode"

	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/core/command"
	"github.com/forkbikash/keyval/core/command/commandpb"
)

const (
	pathArchives = "/archives"

	// maxArchiveText limits the name and the errors in a report, in bytes.
	maxArchiveText = 512

	// maxArchiveLag is how far an archive may be behind, in addition to its interval.
	maxArchiveLag = 5 * time.Minute
	// recentGap is how long a gap causes a warning.
	recentGap = 24 * time.Hour
	// maxUnverified is how long an archive may go without a verification.
	maxUnverified = 7 * 24 * time.Hour
)

func parseArchiveName(r *http.Request, _ string) (string, error) {
	p := parseParameters(r.URL.RawQuery)
	name := p.text("name")
	if r.Method == http.MethodPost && p.has("name") {
		p.fail("the name of the archive belongs in the body")
	}
	return name, p.err
}

func checkArchiveName(name string) error {
	if name == "" || name != printable(name) {
		return badRequest(api.CodeInvalidArchive, "an archive needs a name of at most %d bytes of printable text: use its directory, or its URL without credentials", maxArchiveText)
	}
	return nil
}

// printable shortens text, and replaces what a terminal would interpret. Errors quote the store's responses.
func printable(text string) string {
	return strings.Map(func(r rune) rune {
		if unicode.IsControl(r) {
			return ' '
		}
		return r
	}, strings.ToValidUTF8(text[:min(len(text), maxArchiveText)], ""))
}

func postArchive(_ *response, _ *http.Request, _ string, body []byte) (proposal, error) {
	const example = `{"name":"s3://backups/prod","keep_seconds":604800,"to":"2027-01-01T17:42:00Z"}`
	var a api.Archive
	if err := decodeObject(body, &a, example); err != nil {
		if f, ok := errors.AsType[*failure](err); ok && f.code == api.CodeInvalidPermission { // a malformed time
			f.code = api.CodeInvalidArchive
		}
		return proposal{}, err
	}
	if err := checkArchiveName(a.Name); err != nil {
		return proposal{}, err
	}
	fromArchiver := a.KeepSeconds > 0 && a.Verified.IsZero() && a.VerifyError == ""
	fromVerification := toMillis(a.Verified) > 0 && a == api.Archive{Name: a.Name, Verified: a.Verified, VerifyError: a.VerifyError}
	if !fromArchiver && !fromVerification {
		return proposal{}, badRequest(api.CodeInvalidArchive, "a report has either keep_seconds and the archiver's other fields, or verified and verify_error: send a JSON object such as %s", example)
	}
	var earlier *commandpb.EarlierCluster
	if e := a.Earlier; e.ClusterID != "" {
		if e.Timeline != "" { // format 11 has no field for it, and no cluster's id has a slash
			e.ClusterID += "/" + e.Timeline
		}
		earlier = &commandpb.EarlierCluster{ClusterId: printable(e.ClusterID), Revision: e.Revision, TimeMs: toMillis(e.Time)}
	}
	return proposal{reply: sendWritten, command: command.ReportArchive(&commandpb.Archive{
		Name: a.Name, KeepSeconds: a.KeepSeconds, IntervalSeconds: a.IntervalSeconds,
		FromMs: toMillis(a.From), ToMs: toMillis(a.To), LastGapMs: toMillis(a.LastGap), Error: printable(a.Error),
		VerifiedMs: toMillis(a.Verified), VerifyError: printable(a.VerifyError), Earlier: earlier,
	})}, nil
}

func deleteArchive(_ *response, _ *http.Request, name string, _ []byte) (proposal, error) {
	return proposal{command: command.ForgetArchive(name), reply: sendWritten}, checkArchiveName(name)
}

// toMillis returns Unix milliseconds, or 0 for the zero time.
func toMillis(t time.Time) int64 {
	return max(0, t.UnixMilli()) //nolint:forbidigo // a calendar time that is recorded, not a timeout
}

func fromMillis(ms int64) time.Time {
	if ms == 0 {
		return time.Time{}
	}
	return time.UnixMilli(ms).UTC() //nolint:forbidigo // a calendar time that is shown, not a timeout
}

// Archives returns what this node knows about the cluster's archives, as in GET /status.
func (h *Handler) Archives() (all []api.ArchiveStatus) {
	for _, a := range h.node.State().Archives() {
		s := api.ArchiveStatus{
			Started: fromMillis(a.GetStartedMs()),
			Name:    a.GetName(), KeepSeconds: a.GetKeepSeconds(), IntervalSeconds: a.GetIntervalSeconds(),
			From: fromMillis(a.GetFromMs()), To: fromMillis(a.GetToMs()), LastGap: fromMillis(a.GetLastGapMs()), Error: a.GetError(),
			Verified: fromMillis(a.GetVerifiedMs()), VerifyError: a.GetVerifyError(),
		}
		e := a.GetEarlier()
		s.Earlier = api.EarlierCluster{Revision: e.GetRevision(), Time: fromMillis(e.GetTimeMs()), KeptRevision: e.GetKeptRevision()}
		s.Earlier.ClusterID, s.Earlier.Timeline, _ = strings.Cut(e.GetClusterId(), "/")
		if s.Warnings = archiveWarnings(s, h.opts.Now()); s.Started.IsZero() {
			s.To = time.Time{} // that of the restore, which the archive does not have
		}
		all = append(all, s)
	}
	return all
}

// archiveWarnings is the one place that judges an archive, for keyval doctor, the alerts and the web page.
func archiveWarnings(a api.ArchiveStatus, now time.Time) (all []api.Warning) {
	warn := func(code, format string, args ...any) {
		all = append(all, api.Warning{Code: code, Message: "the archive " + a.Name + " " + fmt.Sprintf(format, args...)})
	}
	age := func(t time.Time) time.Duration { return max(0, now.Sub(cmp.Or(t, a.Started))).Round(time.Second) }
	if a.Started.IsZero() {
		if !a.To.IsZero() && age(a.To) > maxArchiveLag {
			warn(api.WarningArchiveBehind, "has had no archiver since this cluster was restored %v ago: if this is a copy for tests, run keyval archive forget, and start no archiver", age(a.To))
		}
		if a.VerifyError != "" {
			warn(api.WarningArchiveUnverified, "failed its last verification: %s", a.VerifyError)
		}
		return all
	}
	cause := ""
	if a.Error != "" {
		cause = "; its archiver last reported: " + a.Error
	}
	switch behind := age(a.To) > maxArchiveLag+time.Duration(a.IntervalSeconds)*time.Second; {
	case behind && a.To.IsZero():
		warn(api.WarningArchiveBehind, "has nothing to restore after %v%s", age(a.To), cause)
	case behind:
		warn(api.WarningArchiveBehind, "is %v behind%s", age(a.To), cause)
	case a.Error != "":
		warn(api.WarningArchiveFailing, "has an error: %s", a.Error)
	}
	if !a.LastGap.IsZero() && age(a.LastGap) < recentGap {
		warn(api.WarningArchiveGap, "has a gap that ended %v ago", age(a.LastGap))
	}
	if a.Earlier.ClusterID != "" {
		warn(api.WarningArchiveNewer, "%s", describeLacking(a.Earlier))
	}
	if a.VerifyError != "" {
		warn(api.WarningArchiveUnverified, "failed its last verification: %s", a.VerifyError)
	} else if age(a.Verified) > maxUnverified {
		warn(api.WarningArchiveUnverified, "has not been verified for %d days", age(a.Verified)/(24*time.Hour))
	}
	return all
}

// describeLacking says what an archive has beyond the cluster's history.
func describeLacking(e api.EarlierCluster) string {
	where := ""
	if e.Timeline != "" {
		where = "; its timeline is " + e.Timeline
	}
	switch {
	case e.Timeline != "" && e.KeptRevision == 0:
		return fmt.Sprintf("has writes or other log entries that this cluster lacks: the timeline %s of cluster %s reached r%d at %s; the members' disks were lost or rolled back, or a copy of the cluster writes to this archive",
			e.Timeline, e.ClusterID, e.Revision, e.Time.Format(time.RFC3339))
	case e.Revision > e.KeptRevision:
		return fmt.Sprintf("has writes that this cluster lacks: cluster %s reached r%d, but this one continued from r%d%s", e.ClusterID, e.Revision, e.KeptRevision, where)
	}
	return fmt.Sprintf("has log entries of cluster %s that this cluster lacks: they may revoke access, or change settings or keys; only a restore with -access applies revocations%s", e.ClusterID, where)
}
