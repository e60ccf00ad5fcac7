//go:build long

package transporttest

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/rafttransport/internal/kit"
	"github.com/forkbikash/keyval/rafttransport/memtransport"
)

// A transport that only ignores some advice passes every rule that Raft relies on.
func TestAdviceDoesNotFailOtherRules(t *testing.T) {
	all := wrongTransports(t)
	for _, advice := range Rules() {
		if advice.RequiredByRaft() || all[advice.Name] == nil || advice.Name == reopenRule {
			continue
		}
		t.Run(advice.Name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				bind, open := names(), all[advice.Name](new(memtransport.Network))
				for _, r := range Rules() {
					if !r.RequiredByRaft() || strings.Contains(r.Name, "large") { // they take long
						continue
					}
					if err := r.Check(bind, open); err != nil {
						t.Errorf("%s: %s", r.Name, kit.FirstLine(err.Error()))
					}
				}
				time.Sleep(2 * forever)
			})
		})
	}
}

// Each of wrongLater fails only its rule, with an error that names the fault.
func TestLaterFaultsBreakOneRule(t *testing.T) {
	for rule, says := range map[string]string{
		"entries-stable":          "copy them out of the receive buffer",
		"request-stable":          "request-pre-vote: the unanswered request differs",
		"snapshot-stable":         "has bytes that were not sent",
		"pipeline-stable":         "future 1 has request 1 and response",
		"messages-stable":         "a response has changed",
		"after-deadline":          "RequestVoteRequest 100 got the response to request 1",
		"pipeline-after-deadline": "AppendEntriesRequest 100 got the response to request 1",
		"large-entries-stable":    "copy them out of the receive buffer",
		"large-entry":             "did not arrive as it was sent",
		"largest-entry":           "between 15 and 16 MiB: the message is too large",
	} {
		t.Run(rule, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				bind, open := names(), wrongLater[rule](new(memtransport.Network))
				for _, r := range Rules() {
					if err := r.Check(bind, open); (err != nil) != (r.Name == rule) || err != nil && !contains(err, says) {
						t.Errorf("%s: got %v, want only %s to fail, with %q", r.Name, err, rule, says)
					}
				}
				time.Sleep(2 * forever)
			})
		})
	}
}

// Each size and each way to send has a fault that only it finds.
func TestLargeRequests(t *testing.T) {
	keeps := func(most func(*raft.AppendEntriesRequest) int) wrong {
		return loses(func(r *raft.AppendEntriesRequest) { r.Entries = r.Entries[:min(len(r.Entries), most(r))] })
	}
	for name, tc := range map[string]struct {
		check func(*lab) error
		wrong wrong
		says  string
	}{
		"too many entries": {largeBatch, keeps(func(*raft.AppendEntriesRequest) int { return 4095 }), "the 4095 received"},
		"too many bytes":   {largeBatch, keeps(func(r *raft.AppendEntriesRequest) int { return 15 << 20 / len(r.Entries[0].Data) }), "from the 4096 of"},
		"last piece":       {largeBatch, keeps(func(r *raft.AppendEntriesRequest) int { return len(r.Entries) / 256 * 256 }), "from the 4093 of"},
		"one huge buffer":  {largeEntriesStable, ring(1, 8<<20), "have changed"},
		"16 large buffers": {largeEntriesStable, ring(16, 1<<20), "have changed"},
		"64 small buffers": {largeEntriesStable, ring(64, 64<<10), "have changed"},
		"refused":          {largeEntriesStable, wrongStreams["large-batch"], string(errLargeFailed)},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				err := Rule{check: tc.check}.within(patience, names(), tc.wrong(new(memtransport.Network)))
				if err == nil || !contains(err, tc.says) {
					t.Errorf("got %v, want %q", err, tc.says)
				}
				time.Sleep(2 * forever)
			})
		})
	}
}
