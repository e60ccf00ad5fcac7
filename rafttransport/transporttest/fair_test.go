package transporttest

import (
	"os"
	"os/exec"
	"strings"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/rafttransport"
	"github.com/forkbikash/keyval/rafttransport/internal/kit"
	"github.com/forkbikash/keyval/rafttransport/memtransport"
)

// relaying starts a goroutine in each call to Consumer, as rqlite's transport does to inspect
// requests. That is correct, because Raft calls Consumer once.
type relaying struct {
	honest
	done chan struct{}
	stop func()
}

func relay[T any](from <-chan T, done <-chan struct{}) <-chan T {
	to := make(chan T)
	go func() {
		for {
			select {
			case v := <-from:
				select {
				case to <- v:
				case <-done:
					return
				}
			case <-done:
				return
			}
		}
	}()
	return to
}

func (r relaying) Consumer() <-chan raft.RPC { return relay(r.honest.Consumer(), r.done) }

func (r relaying) Close() error {
	r.stop()
	return r.honest.Close()
}

func (r relaying) AppendEntriesPipeline(id raft.ServerID, addr raft.ServerAddress) (raft.AppendPipeline, error) {
	p, err := r.honest.AppendEntriesPipeline(id, addr)
	return relayingPipeline{p, r.done}, err
}

type relayingPipeline struct {
	raft.AppendPipeline
	done chan struct{}
}

func (p relayingPipeline) Consumer() <-chan raft.AppendFuture {
	return relay(p.AppendPipeline.Consumer(), p.done)
}

func TestRelayInConsumer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		net := new(memtransport.Network)
		got, err := firstBroken(fixedRules(), func(c rafttransport.Config) (rafttransport.Transport, error) {
			inner, err := net.Open(c)
			if err != nil {
				return nil, err
			}
			done := make(chan struct{})
			return relaying{inner.(honest), done, sync.OnceFunc(func() { close(done) })}, nil
		})
		if got != "none" {
			t.Errorf("a correct transport breaks %s: %v", got, err)
		}
	})
}

// subjectEnv tells a re-executed TestRunReports which case to run.
const subjectEnv = "KEYVAL_TEST_SUBJECT"

func TestRunReports(t *testing.T) {
	for name, tc := range map[string]struct {
		wrong    wrong
		strict   bool
		limit    string
		failures int
		says     string
	}{
		"advice": {wrongCalls["error-text"], false, "1m", 0, "advice, which Raft does not rely on: every remote error"},
		"strict": {wrongCalls["error-text"], true, "1m", 1, "(advice of rafttransport/"},
		"fault":  {wrongCalls["encode-peer"], false, "1m", 1, "(required by raft.go:appendEntries)"},
		"plain":  {misconfigured(func(c *rafttransport.Config) { c.TLS = nil }), false, "1m", 1, "return an error from Open"},
		"hangs":  {wrongCloses["reopen"], false, "300ms", 1, "the remaining rules cannot be checked"},
	} {
		t.Run(name, func(t *testing.T) {
			if os.Getenv(subjectEnv) == name {
				RunWith(t, tc.wrong(new(memtransport.Network)), Options{Strict: tc.strict, Bind: names()})
				return
			}
			t.Parallel()
			args := kit.LaunchTest(t.Name()).Args
			cmd := exec.Command(os.Args[0], args[0]+"/^(reopen|error-text|encode-peer|tls)$", "-test.v")
			cmd.Env = append(os.Environ(), subjectEnv+"="+name, RuleLimitEnv+"="+tc.limit)
			out, err := cmd.CombinedOutput()
			failures := strings.Count(string(out), "--- FAIL: "+t.Name()+"/")
			if failures != tc.failures || (err == nil) != (failures == 0) || !strings.Contains(string(out), tc.says) {
				t.Errorf("got %d failed rules and error %v, want %d and %q in:\n%s", failures, err, tc.failures, tc.says, out)
			}
		})
	}
}
