//go:build long

package program_test

import (
	"bytes"
	"crypto/rand"
	"errors"
	"net/http"
	"path/filepath"
	"strings"
	"testing"

	"github.com/forkbikash/keyval/apps/keyval/robustness/internal/harness"
	"github.com/forkbikash/keyval/client"
)

// With every limit at its maximum, the largest possible change is replicated, and fits into snapshots
// and backups.
func TestLargestChange(t *testing.T) {
	if harness.Race {
		t.Skip("the race detector multiplies the memory of each copy of a value")
	}
	onStore(t, func(t *testing.T, store string) {
		const longKey, maxValue = 60_000, 32 << 20 // the key must fit in a request line
		c := startCluster(t, store, 2, "-heartbeat-timeout=3s", "-stall-timeout=1m")
		c.keyval("settings", "max_key_bytes=65535", "max_value_bytes=33554432", "max_operations=1048576", "journal_bytes=1073741824",
			"history_revisions=1099511627776", "history_bytes=1125899906842624", "idempotency_requests=1073741824",
			"idempotency_bytes=1125899906842624", "max_sessions=1048576", "quota_bytes=0")
		kv, key, value := c.client(), strings.Repeat("k", longKey), make([]byte, maxValue)
		for i, n := range []*node{c.leader(), c.follower()} {
			_, _ = rand.Read(value) // never fails
			await(t, "the write at "+n.ID, func() error {
				a, err := n.do(http.MethodPut, "/key/"+key, string(value))
				if a.status == http.StatusGatewayTimeout { // on a busy machine this can exceed the request timeout
					return nil
				}
				return errors.Join(err, a.is(http.StatusOK, ""))
			})
			await(t, "its commit", func() error {
				_, _, err := kv.Count(t.Context(), client.Prefix(""), client.MinRevision(uint64(i+1)))
				return err
			})
		}

		if _, err := kv.Purge(t.Context(), client.Key("other")); err != nil { // each member takes a snapshot and truncates its log
			t.Fatal(err)
		}
		index := c.leader().mustStatus().AppliedIndex
		for _, n := range c.nodes {
			n.awaitPurged(index)
		}
		c.join(c.leader())
		c.awaitSameState()

		file := filepath.Join(t.TempDir(), "backup")
		c.keyval("backup", "-timeout=2m", file)
		c.keyval("restore", "-timeout=2m", file)
		c.awaitSameState()
		for page, err := range kv.History(t.Context(), client.Prefix(""), client.Linearizable()) {
			if err != nil || len(page.Changes) == 0 || page.Changes[0].Before == nil || !bytes.Equal(page.Changes[0].After.Value, value) {
				t.Errorf("the restored history lacks the change: %v", err)
			}
			break
		}
	})
}
