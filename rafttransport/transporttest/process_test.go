package transporttest

import (
	"errors"
	"os"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/forkbikash/keyval/rafttransport"
	"github.com/forkbikash/keyval/rafttransport/internal/kit"
	"github.com/forkbikash/keyval/rafttransport/memtransport"
)

// A transport that exits or blocks forever fails only the current rule, and the first
// line of the error says what happened.
func TestCrashFailsOnlyCurrentRule(t *testing.T) {
	var late atomic.Bool
	for name, tc := range map[string]struct {
		wrong func() // what the second open does
		want  string // of the three checks
	}{
		"is healthy":   {func() {}, "kept, kept, kept"},
		"panics":       {func() { panic("a bug") }, "kept, panic: a bug, kept"},
		"panics apart": {func() { go func() { panic("a bug") }(); select {} }, "kept, the process exited: panic: a bug, kept"},
		"waits":        {func() { select {} }, "kept, the check hangs: still blocked after 300ms, kept"},
		"ends":         {func() { os.Exit(0) }, "kept, the process exited: no output, kept"}, //nolint:revive // the deliberate bug
		"panics later": {func() { late.Store(true) }, "kept, kept, leftover work from pre-vote, pre-vote: the process exited: panic: a late bug"},
	} {
		t.Run(name, func(t *testing.T) {
			open := func(c rafttransport.Config) (rafttransport.Transport, error) {
				if late.Load() {
					go func() { panic("a late bug") }()
					select {}
				}
				if strings.HasPrefix(c.Bind, "wrong") {
					tc.wrong()
				}
				return new(memtransport.Network).Open(c)
			}
			made, prefix := 0, ""
			bind := func() string {
				made++
				return prefix + strconv.Itoa(made)
			}
			if os.Getenv(childEnv) == t.Name() {
				subject{bind, open}.serve()
			}
			processes := &children{subject: subject{bind, open}}
			var found []string
			for _, prefix = range []string{"right", "wrong", "right"} {
				verdict := "kept"
				if err := processes.check(kit.LaunchTest(t.Name()), order{Rule: "pre-vote", Limit: 300 * time.Millisecond}); err != nil {
					verdict, _, _ = strings.Cut(kit.FirstLine(err.Error()), ", in ")
				}
				found = append(found, verdict)
			}
			if err := processes.close(); err != nil {
				t.Error(err)
			}
			if got := strings.Join(found, ", "); got != tc.want {
				t.Errorf("got %q, want %q", got, tc.want)
			}
		})
	}
}

// unclosed is a transport whose Close does nothing.
type unclosed struct{ honest }

func (unclosed) Close() error { return nil }

// The error names an address that Close does not release, and one that was generated twice.
func TestAddressIsNamed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		net := new(memtransport.Network)
		var kept []honest
		keeps := func(c rafttransport.Config) (rafttransport.Transport, error) {
			t, err := net.Open(c)
			if err != nil {
				return nil, err
			}
			kept = append(kept, t.(honest))
			return unclosed{t.(honest)}, nil
		}
		for want, tc := range map[string]struct {
			bind func() string
			open rafttransport.Opener
		}{
			"the address node2 is still in use after Close": {names(), keeps},
			"the bind function returned the same twice":     {func() string { return "the same" }, net.Open},
		} {
			if err := (Rule{check: reopen}).Check(tc.bind, tc.open); err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("got %v, want %q", err, want)
			}
		}
		for _, t := range kept {
			_ = t.Close()
		}
	})
}

// noPreVote hides a transport's optional methods.
type noPreVote struct{ rafttransport.Transport }

// A missing feature fails only the rule for that feature.
func TestMissingFeatureBreaksOneRule(t *testing.T) {
	for want, lacking := range map[string]wrong{
		"pipeline": twist(func(t *twisted) { t.pipeline = func(*queue) error { return errors.New("no pipelines") } }),
		"pre-vote": func(n *memtransport.Network) rafttransport.Opener {
			return func(c rafttransport.Config) (rafttransport.Transport, error) {
				t, err := n.Open(c)
				return noPreVote{t}, err
			}
		},
	} {
		t.Run(want, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				bind, open := names(), lacking(new(memtransport.Network))
				for _, r := range fixedRules() {
					if err := r.Check(bind, open); (err != nil) != (r.Name == want) {
						t.Errorf("%s: got %v", r.Name, err)
					}
				}
			})
		})
	}
}
