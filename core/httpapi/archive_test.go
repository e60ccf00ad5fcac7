package httpapi

import (
	"context"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/core/command"
	"github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/fsm"
	"github.com/forkbikash/keyval/core/node"
)

func (f *fakeNode) LogBase(context.Context) (*fsm.Snapshot, error) { return f.state.Snapshot(), nil }

// Committed serves a log with the entries 1 and 2, and waits after the second.
func (f *fakeNode) Committed(_ context.Context, index uint64, _ int) (node.Committed, error) {
	if index > 2 {
		return node.Committed{}, node.ErrLogGone
	}
	if index == 2 {
		time.Sleep(time.Second)
	}
	log := []raft.Log{{Index: 1, Term: 1, Type: raft.LogNoop}, {Index: 2, Term: 1, Data: []byte("x")}}
	return node.Committed{Entries: log[max(index, 1)-1:], Checksum: 1<<64 - 1}, nil
}

func TestArchiveRoutes(t *testing.T) {
	runVirtual(t, false, func(t *testing.T, g *virtual) {
		for name, right := range map[string]commandpb.Right{"archiver": commandpb.Right_RIGHT_ARCHIVE, "restorer": commandpb.Right_RIGHT_BACKUP} {
			g.change(t, command.AddRole(&commandpb.Role{Name: name, Rights: []commandpb.Right{right}}))
			g.addUser(t, name, name)
		}
		const report, verified = `{"name":"/a","keep_seconds":60,"error":"disk\u001b[2J\nfull"}`, `{"name":"/a","verified":"2000-01-01T00:00:00Z"}`
		for _, step := range []struct {
			user, method, target, body string
			status                     int
			says                       string
		}{
			{"archiver", "GET", "/log?after=1", "", 200, `"previous":{"index":1,"term":1,"type":1},"entries":[{"index":2,"term":1,"data":"eA=="}]`},
			{"restorer", "GET", "/log?after=1", "", 200, `"checksum":"18446744073709551615"`},
			{"archiver", "GET", "/log?after=3", "", 410, api.CodeLogGone},
			{"archiver", "GET", "/log?after=-1", "", 400, api.CodeInvalidParameter},
			{"archiver", "GET", "/log?consistency=stale", "", 400, api.CodeUnsupportedParameter},
			{"archiver", "GET", "/log/base", "", 200, ""},
			{"archiver", "GET", "/backup", "", 200, ""},
			{"archiver", "PUT", "/restore/1?offset=0", "x", 403, ""},
			{"archiver", "POST", "/restore/1", `{"size":1}`, 403, ""},
			{"archiver", "PUT", "/key/a", "1", 403, ""},
			{"anna", "GET", "/log", "", 403, "archive"},
			{"anna", "GET", "/log/base", "", 403, ""},
			{"anna", "POST", "/archives", report, 403, ""},

			{"archiver", "POST", "/archives", verified, 404, api.CodeArchiveNotFound},
			{"archiver", "POST", "/archives", report, 200, ""},
			{"restorer", "POST", "/archives", verified, 200, ""},
			{"anna", "GET", "/status", "", 200, `"error":"disk [2J full"`},
			{"archiver", "POST", "/archives", `{"name":"/a","keep_seconds":1,"earlier":{"cluster_id":"c","timeline":"T","revision":9}}`, 200, ""},
			{"anna", "GET", "/status", "", 200, `"earlier":{"cluster_id":"c","timeline":"T","revision":9`},
			{"archiver", "POST", "/archives", `{"name":"/a"}`, 400, api.CodeInvalidArchive},
			{"archiver", "POST", "/archives", `{"name":"a\nb","keep_seconds":1}`, 400, api.CodeInvalidArchive},
			{"archiver", "POST", "/archives", `{"name":"/a","keep_seconds":1,"to":"noon"}`, 400, api.CodeInvalidArchive},
			{"archiver", "POST", "/archives", `{"name":"/a","keep_seconds":1,"verified":"2000-01-01T00:00:00Z"}`, 400, api.CodeInvalidArchive},
			{"archiver", "DELETE", "/archives?name=/a", "", 403, ""},
			{"root", "DELETE", "/archives", "", 400, api.CodeInvalidArchive},
			{"root", "DELETE", "/archives?name=/a", "", 200, ""},
			{"root", "DELETE", "/archives?name=/a", "", 404, api.CodeArchiveNotFound},
		} {
			if w := send(g.handler, step.method, step.target, g.bearer[step.user], step.body); w.Code != step.status || !strings.Contains(w.Body.String(), step.says) {
				t.Errorf("%s %s %s by %s: got %d %q, want %d with %s", step.method, step.target, step.body, step.user, w.Code, w.Body, step.status, step.says)
			}
		}
		time.AfterFunc(time.Second/2, func() {
			g.change(t, command.Revoke(&commandpb.RolePermission{Role: "archiver", Right: commandpb.Right_RIGHT_ARCHIVE}))
		})
		if w := send(g.handler, "GET", "/log?after=2", g.bearer["archiver"], ""); w.Code != http.StatusForbidden {
			t.Errorf("with the permission revoked during the wait: got %d, want 403", w.Code)
		}
	})
}

func TestArchiveWarnings(t *testing.T) {
	now := time.Now()
	hour, month := now.Add(-time.Hour), now.Add(-30*24*time.Hour)
	for name, c := range map[string]struct {
		started    time.Time
		archive    api.Archive
		code, says string
	}{
		"new":            {now, api.Archive{}, "", ""},
		"healthy":        {month, api.Archive{To: now, Verified: hour, LastGap: month}, "", ""},
		"long interval":  {hour, api.Archive{To: hour, IntervalSeconds: 3600}, "", ""},
		"dead archiver":  {hour, api.Archive{To: now.Add(-6 * time.Minute)}, api.WarningArchiveBehind, "is 6m0s behind"},
		"never worked":   {hour, api.Archive{Error: "denied"}, api.WarningArchiveBehind, "nothing to restore after 1h0m0s; its archiver last reported: denied"},
		"cannot prune":   {hour, api.Archive{To: now, Error: "denied"}, api.WarningArchiveFailing, "denied"},
		"gap":            {hour, api.Archive{To: now, LastGap: hour}, api.WarningArchiveGap, "1h0m0s ago"},
		"clock set back": {hour, api.Archive{To: now, LastGap: now.Add(time.Hour)}, api.WarningArchiveGap, "ended 0s ago"},
		"inherited":      {time.Time{}, api.Archive{}, "", ""},
		"just restored":  {time.Time{}, api.Archive{To: now.Add(-4 * time.Minute)}, "", ""},
		"no archiver":    {time.Time{}, api.Archive{To: now.Add(-6 * time.Minute)}, api.WarningArchiveBehind, "restored 6m0s ago: if this is a copy for tests, run keyval archive forget"},
		"only verified":  {time.Time{}, api.Archive{To: now, VerifyError: "only others"}, api.WarningArchiveUnverified, "only others"},
		"rolled back":    {hour, api.Archive{To: now, Earlier: api.EarlierCluster{ClusterID: "own", Timeline: "T", Revision: 9}}, api.WarningArchiveNewer, "timeline T of cluster own reached r9"},
		"lost writes":    {hour, api.Archive{To: now, Earlier: api.EarlierCluster{ClusterID: "old", Revision: 9, KeptRevision: 2}}, api.WarningArchiveNewer, "old reached r9, but this one continued from r2"},
		"lost entries":   {hour, api.Archive{To: now, Earlier: api.EarlierCluster{ClusterID: "old", Revision: 2, KeptRevision: 2}}, api.WarningArchiveNewer, "may revoke access"},
		"never verified": {month, api.Archive{To: now}, api.WarningArchiveUnverified, "for 30 days"},
		"damaged":        {hour, api.Archive{To: now, Verified: now, VerifyError: "damaged"}, api.WarningArchiveUnverified, "damaged"},
	} {
		got := archiveWarnings(api.ArchiveStatus{Archive: c.archive, Started: c.started}, now)
		if len(got) != min(1, len(c.code)) || len(got) == 1 && (got[0].Code != c.code || !strings.Contains(got[0].Message, c.says)) {
			t.Errorf("%s: got %#v, want %q with %q", name, got, c.code, c.says)
		}
	}
}
