//go:build long

package program_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
)

// As with etcd, the way out of a full quota is to restart the members with a higher one.
func TestEtcdQuotaFlagOnlyRaises(t *testing.T) {
	t.Parallel()
	c := etcdCluster(t, "bolt", "http", fastEtcd)
	for range 3 {
		c.node("--quota-backend-bytes=100000")
	}
	c.begin(c.nodes...)
	c.oneCluster()
	value := strings.Repeat("x", 60_000)
	c.nodes[0].put("a", value)
	c.nodes[0].tryPut("b", value) //nolint:errcheck // the write that crosses the quota may succeed
	await(t, "a refused write", func() error {
		return c.nodes[0].ask(http.MethodPut, "/key/c", value).is(http.StatusInsufficientStorage, "quota_exceeded")
	})
	for _, flag := range []int{1_000_000, 50_000} {
		kill9(c.nodes...)
		for _, n := range c.nodes {
			n.flags = []string{fmt.Sprintf("--quota-backend-bytes=%d", flag)}
		}
		c.startAll(c.nodes...)
		await(t, "an accepted write", func() error { return c.nodes[0].tryPut(fmt.Sprint(flag), value) })
		if got := c.leader().mustStatus().Usage.QuotaBytes; got != 1_000_000 {
			t.Errorf("with the flag at %d, the quota is %d, want 1000000", flag, got)
		}
	}
}

// etcd's clients resume a quiet watch at a revision of any age.
func TestEtcdFlagsKeepHistory(t *testing.T) {
	t.Parallel()
	c := etcdCluster(t, "wal", "http", fastEtcd)
	n := c.node("--auto-compaction-retention=24h")
	c.begin(n)
	n.put("quiet", "first")
	for i := range 70 { // more than history_bytes
		n.put("busy", fmt.Sprint(i, strings.Repeat("x", 1<<20)))
	}
	kill9(n)
	c.startAll(n)
	n.awaitAnswer(http.MethodGet, "/key/quiet?rev=1&consistency=linearizable", "", http.StatusOK, "first")
}
