package metrics

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/fsm"
	"github.com/forkbikash/keyval/core/httpapi"
	"github.com/forkbikash/keyval/core/node"
	"github.com/forkbikash/keyval/storage/stall"
)

type fakeNode struct{}

func (fakeNode) Status() node.Status {
	return node.Status{Self: node.Peer{ID: "n1"}, State: "leader", Leader: &node.Peer{ID: "n1"}, CommitIndex: 100, Keys: 7, LogStore: "wal", Elections: 2, LeaderChanges: 3}
}

func (fakeNode) Cluster() node.Cluster {
	return node.Cluster{Members: []node.Member{
		{ID: "n1", Role: node.RoleLeader, LastContact: time.Now(), LastIndex: 101},
		{ID: "n2", Role: node.RoleVoter, LastContact: time.Now().Add(-time.Minute), LastIndex: 90, RoundTrip: time.Millisecond, Unanswered: 8},
		{ID: `n"3`, Role: node.RoleNonvoter, SilentSince: time.Now().Add(-time.Hour)},
	}}
}

func (fakeNode) Ready() []node.Check  { return []node.Check{{Name: "leader", OK: true}} }
func (fakeNode) Leases() []node.Lease { return make([]node.Lease, 3) }

func scrape(t *testing.T, m *Metrics) string {
	t.Helper()
	free := uint64(5)
	h := m.Handler(Source{
		Node: fakeNode{}, Version: "v1", Usage: func() *api.Usage { return &api.Usage{FreeBytes: &free} },
		PublicPrefixes: true, Prefixes: func() (fsm.UsageReport, []api.PrefixWarning) {
			parts := []fsm.PrefixUsage{{Prefix: "a\"/", Keys: 2, Bytes: 300}, {Prefix: "key", IsKey: true}, {Prefix: "\xff/"}}
			for i := range 100 {
				parts = append(parts, fsm.PrefixUsage{Prefix: fmt.Sprint(i, "/"), Writes: float64(i)})
			}
			return fsm.UsageReport{Parts: parts}, []api.PrefixWarning{{Kind: api.PrefixFull, Prefix: "b/"}}
		},
		Checks:   func() []node.Check { return []node.Check{{Name: "log_store"}} },
		Settings: func() *commandpb.Settings { return &commandpb.Settings{MaxOperations: proto.Uint64(0)} },
		Age:      func() (time.Duration, bool) { return time.Second / 4, true },
		Activity: func() httpapi.Activity {
			return httpapi.Activity{Watches: 4, WatchesBehind: 5, StreamWrites: 6, StreamReads: 7, Forwarded: 8, Unforwarded: 9, BackedUp: time.Unix(1000, 0)}
		},
		Archives: func() []api.ArchiveStatus {
			a := api.Archive{Name: "/a", From: time.Unix(1, 0), To: time.Unix(4, 0), LastGap: time.Unix(2, 0), Verified: time.Unix(3, 0)}
			return []api.ArchiveStatus{{Archive: a, Warnings: []api.Warning{{Code: api.WarningArchiveGap}}}}
		},
		Certificates: func() []api.Certificate {
			sooner := time.Unix(1500, 0)
			return []api.Certificate{{Port: "raft", NotAfter: time.Unix(2000, 0)}, {Port: "http", NotAfter: time.Unix(2000, 0), AuthorityNotAfter: &sooner}}
		},
	})
	w := httptest.NewRecorder()
	h.ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/metrics", nil))
	if w.Code != 200 {
		t.Fatalf("it answers %d: %s", w.Code, w.Body)
	}
	return w.Body.String()
}

func TestMetrics(t *testing.T) {
	m := New()
	m.Commit(node.Commit{Commands: 5, Followers: time.Millisecond, Disk: 2 * time.Millisecond, Replicated: 3 * time.Millisecond, Applied: time.Second})
	m.LogCalls("wal")(stall.Append, 30*time.Millisecond, errors.ErrUnsupported)
	m.Request("/key/{key}", 404, time.Second)
	m.Request("", 404, time.Second)
	got := scrape(t, m)
	for _, want := range []string{
		`keyval_node_info{cluster="",log_store="wal",node="n1",transport="",version="v1"} 1`,
		`keyval_keys 7`, `keyval_leader 1`, `keyval_leases 3`, `keyval_disk_free_bytes 5`,
		`keyval_ready{check="leader"} 1`, `keyval_ready{check="log_store"} 0`,
		`keyval_member_lag_entries{member="n1"} 0`, `keyval_member_lag_entries{member="n2"} 10`,
		`keyval_member{member="n\"3",role="nonvoter"} 1`,
		`keyval_commands_total 5`,
		`keyval_commit_seconds_bucket{stage="replicated",le="0.0025"} 0`, `keyval_commit_seconds_bucket{stage="replicated",le="0.005"} 1`,
		`keyval_commit_seconds_sum{stage="followers"} 0.001`, `keyval_commit_seconds_sum{stage="disk"} 0.002`, `keyval_commit_seconds_sum{stage="total"} 1.003`,
		`keyval_log_store_seconds_count{call="append",store="wal"} 1`, `keyval_log_store_errors_total{call="append",store="wal"} 1`,
		`keyval_elections_total 2`, `keyval_leader_changes_total 3`, `keyval_state_age_seconds 0.25`, `keyval_setting{setting="max_operations"} 0`,
		`keyval_member_round_trip_seconds{member="n2"} 0.001`, `keyval_member_request_errors_total{member="n2"} 8`,
		`keyval_watches 4`, `keyval_watch_lag_revisions 5`, `keyval_stream_operations_total{kind="write"} 6`, `keyval_stream_operations_total{kind="read"} 7`,
		`keyval_forwarded_requests_total{result="answered"} 8`, `keyval_forwarded_requests_total{result="failed"} 9`,
		`keyval_last_backup_timestamp_seconds{cluster=""} 1000`, `keyval_certificate_expiry_timestamp_seconds{port="raft"} 2000`, `keyval_certificate_expiry_timestamp_seconds{port="http"} 1500`,
		`keyval_http_requests_total{route="/key/{key}",status="404"} 1`, `keyval_http_request_seconds_count{route="none"} 1`,
		`keyval_prefix_bytes{prefix="a\"/"} 300`, `keyval_prefix_writes_per_second{prefix="99/"} 99`, `keyval_full_prefixes{prefix="b/"} 1`, `keyval_quota_full_seconds +Inf`,
		`keyval_archive_oldest_timestamp_seconds{archive="/a"} 1`, `keyval_archive_newest_timestamp_seconds{archive="/a"} 4`, `keyval_archive_warning{archive="/a",code="archive_gap"} 1`,
		`go_goroutines `,
	} {
		if !strings.Contains(got, "\n"+want) {
			t.Errorf("it lacks %s", want)
		}
	}
	if n := strings.Count(got, "\nkeyval_prefix_keys{"); n != 2*maxPrefixes {
		t.Errorf("got %d prefixes, want %d", n, 2*maxPrefixes)
	}
	if t.Failed() {
		t.Log(got)
	}
	if !strings.Contains(got, `keyval_member_silence_seconds{member="n\"3"} 3`) {
		t.Error("got no silence for a member that this leader has never heard, want about 3600 seconds")
	}
}

// Authors of alerts rely on the docs page, so it must list exactly the metrics that exist.
func TestEveryMetricIsDocumented(t *testing.T) {
	page, err := os.ReadFile("../../../../../docs/reference/metrics.md")
	if err != nil {
		t.Fatal(err)
	}
	names := func(text, pattern string) []string {
		var all []string
		for _, found := range regexp.MustCompile(pattern).FindAllStringSubmatch(text, -1) {
			all = append(all, found[1])
		}
		slices.Sort(all)
		return slices.Compact(all)
	}
	m := New()
	m.Request("", 200, 0)
	m.LogCalls("wal")
	is := names(scrape(t, m), `(?m)^# TYPE (keyval_\w+)`)
	if told := names(string(page), "(?m)^\\| `(keyval_\\w+)"); !slices.Equal(is, told) {
		t.Errorf("the page has\n%s\nand there are\n%s\ncomplete Descriptions, and run make reference", strings.Join(told, "\n"), strings.Join(is, "\n"))
	}
}

func BenchmarkRequest(b *testing.B) {
	m := New()
	b.ReportAllocs()
	for b.Loop() {
		m.Request("/key/{key}", 200, time.Millisecond)
	}
}

func BenchmarkCommit(b *testing.B) {
	m := New()
	b.ReportAllocs()
	for b.Loop() {
		m.Commit(node.Commit{Commands: 5, Replicated: 3 * time.Millisecond})
	}
}
