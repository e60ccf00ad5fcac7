package tcp

import (
	"cmp"
	"crypto/tls"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/rafttransport"
	"github.com/forkbikash/keyval/rafttransport/transporttest"
	"github.com/forkbikash/keyval/transport/internal/testbed"
)

func TestRules(t *testing.T) {
	t.Parallel()
	certified := testbed.NewAuthority(t).Mutual(t, "127.0.0.1", time.Now().Add(time.Hour))
	for name, secure := range map[string]*tls.Config{"plain": nil, "TLS": certified} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			checkRules(t, "", func(c rafttransport.Config) (rafttransport.Transport, error) {
				c.TLS = cmp.Or(c.TLS, secure)
				return Open(c)
			})
		})
	}
}

// TestRulesOfLongPipelines allows more requests in flight than the default.
func TestRulesOfLongPipelines(t *testing.T) {
	t.Parallel()
	checkRules(t, "pipeline", func(c rafttransport.Config) (rafttransport.Transport, error) {
		c.Arg = strings.TrimSuffix("inflight=64,"+c.Arg, ",")
		return Open(c)
	})
}

// checkRules is like transporttest.Run, but in this process, for the rules whose names begin with
// prefix. It shortens the timeouts that rules wait for.
func checkRules(t *testing.T, prefix string, open rafttransport.Opener) {
	t.Helper()
	for _, r := range transporttest.Rules() {
		if !strings.HasPrefix(r.Name, prefix) {
			continue
		}
		t.Run(r.Name, func(t *testing.T) {
			if err := testbed.CheckRule(t, r.Name, open, r.Check); err != nil {
				t.Errorf("%s (required by %s): %v", r.Description, r.Source, err)
			}
		})
	}
}

func TestNoPipelineWithOneInFlight(t *testing.T) {
	a, b := open(t, rafttransport.Config{ID: "a", Arg: "inflight=1"}), open(t, rafttransport.Config{ID: "b"})
	// raft compares without unwrapping.
	if _, err := a.AppendEntriesPipeline("b", b.LocalAddr()); err != raft.ErrPipelineReplicationNotSupported { //nolint:errorlint // as raft does
		t.Errorf("got %v, want %v", err, raft.ErrPipelineReplicationNotSupported)
	}
}
