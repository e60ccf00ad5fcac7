package grpctransport

import (
	"cmp"
	"crypto/tls"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/rafttransport"
	"github.com/forkbikash/keyval/rafttransport/transporttest"
	"github.com/forkbikash/keyval/transport/internal/testbed"
)

func TestRules(t *testing.T) {
	certified := testbed.NewAuthority(t).Mutual(t, "127.0.0.1", time.Now().Add(time.Hour))
	for name, secure := range map[string]*tls.Config{"plain": nil, "TLS": certified} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			checkRules(t, func(c rafttransport.Config) (rafttransport.Transport, error) {
				c.TLS = cmp.Or(c.TLS, secure)
				return Open(c)
			})
		})
	}
}

// checkRules is like transporttest.Run, but in this process. It shortens the timeouts that rules wait
// for.
func checkRules(t *testing.T, open rafttransport.Opener) {
	t.Helper()
	for _, r := range transporttest.Rules() {
		t.Run(r.Name, func(t *testing.T) {
			if err := testbed.CheckRule(t, r.Name, open, r.Check); err != nil {
				t.Errorf("%s (required by %s): %v", r.Description, r.Source, err)
			}
		})
	}
}

func TestNoPipelineWithOneInFlight(t *testing.T) {
	a := open(t, rafttransport.Config{ID: "a", Arg: "inflight=1"})
	// raft compares without unwrapping.
	if _, err := a.AppendEntriesPipeline("b", a.LocalAddr()); err != raft.ErrPipelineReplicationNotSupported { //nolint:errorlint // as raft does
		t.Errorf("got %v, want %v", err, raft.ErrPipelineReplicationNotSupported)
	}
}

func TestRejectsUnusableConfig(t *testing.T) {
	for want, c := range map[string]rafttransport.Config{
		`grpc transport: unknown option "pool": want timeout=`: {Arg: "pool=3"},
		"it is a wildcard, which peers cannot dial":            {Bind: ":12000"},
		"the node id \"\\n\" is not printable text":            {ID: "\n"},
		"no certificate to present to peers":                   {TLS: new(tls.Config)},
	} {
		if c.Bind == "" {
			c.Bind = "localhost:12000"
		}
		expectError(t, want, func() error { _, err := Open(c); return err }())
	}
	taken := open(t, rafttransport.Config{})
	_, err := Open(rafttransport.Config{Bind: string(taken.LocalAddr())})
	expectError(t, "address already in use: stop the process that listens there", err)
}
