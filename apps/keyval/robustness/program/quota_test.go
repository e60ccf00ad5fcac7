//go:build long

package program_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/forkbikash/keyval/apps/keyval/lab/fleet"
)

// A quota holds in both APIs, at a follower and after a restart, and every diagnosis names its prefix.
func TestPrefixQuota(t *testing.T) {
	t.Parallel()
	c := startCluster(t, "", 3)
	follower := c.follower()
	follower.awaitAnswer(http.MethodPut, "/quotas?prefix=team/", `{"max_keys":2}`, http.StatusOK, `"max_keys":2`)
	follower.put("team/a", "1")
	follower.put("team/b", "1")
	expectRefused := func() {
		t.Helper()
		for _, n := range c.nodes {
			n.awaitAnswer(http.MethodPut, "/key/team/c", "1", http.StatusInsufficientStorage, "prefix_quota_exceeded")
			n.awaitAnswer(http.MethodPost, "/v3/kv/put", `{"key":"dGVhbS9j"}`, http.StatusTooManyRequests, `the prefix \"team/\" beyond its quota of 2 keys`)
			n.put("other", "1")
			if alarms := n.mustAsk(http.MethodPost, "/v3/maintenance/alarm", "{}"); strings.Contains(alarms, "NOSPACE") {
				t.Errorf("got the alarms %s", alarms)
			}
		}
	}
	expectRefused()
	follower.awaitEvents("quota_changed", "space_short")
	follower.awaitAnswer(http.MethodGet, "/metrics", "", http.StatusOK, `keyval_full_prefixes{prefix="team/"} 1`)
	follower.awaitAnswer(http.MethodGet, "/overview", "", http.StatusOK, `the prefix \"team/\" uses 100 % of its quota of 2 keys`)
	if r := run(t, "doctor", "-endpoints="+follower.HTTP); r.code != 1 || !strings.Contains(r.stdout, `the prefix "team/" uses 100 %`) {
		t.Errorf("doctor exited with %d: %s", r.code, r.stdout)
	}
	kill9(c.nodes...)
	c.startAll(c.nodes...)
	expectRefused()
}

// The metrics port has no authentication, and names prefixes only on request.
func TestMetricsPortHidesPrefixes(t *testing.T) {
	t.Parallel()
	for _, public := range []bool{false, true} {
		c, addr := newCluster(t, ""), freeAddr(t)
		n := c.found("-metrics-addr="+addr, fmt.Sprint("-metrics-prefixes=", public))
		n.awaitAnswer(http.MethodPut, "/quotas?prefix=team/", `{"max_keys":1}`, http.StatusOK, "")
		n.put("team/a", "1")
		n.awaitAnswer(http.MethodGet, "/metrics", "", http.StatusOK, `keyval_prefix_keys{prefix="team/"} 1`)
		port := c.outsider(&fleet.Node{HTTP: addr})
		if got := port.mustAsk(http.MethodGet, "/metrics", ""); strings.Contains(got, "team/") != public || strings.Contains(got, `keyval_full_prefixes{prefix=""} 1`) == public {
			t.Errorf("with -metrics-prefixes=%v:\n%s", public, got)
		}
	}
}
