package sim

import (
	"io"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/core/command"
)

// A killed node does not report the outcome of a write that was on its way to disk.
func TestKilledNodeReportsNoOutcome(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(Config{Seed: 1, Nodes: 3})
		defer c.stop()
		if err := c.bootstrap(t.Context()); err != nil {
			t.Fatal(err)
		}
		leader := c.leader()
		node, client := "http://"+leader.machine.httpAddr(), &http.Client{Transport: c.client("client")}
		watch, err := client.Get(node + "/watch?prefix=k") //nolint:noctx // the node ends it
		if err != nil {
			t.Fatal(err)
		}
		defer watch.Body.Close() //nolint:errcheck // read-only
		leader.machine.disk.Load().delay.Store(int64(time.Second))
		written := make(chan error, 1)
		go func() {
			r, err := http.NewRequestWithContext(t.Context(), http.MethodPut, node+"/key/k", strings.NewReader("v"))
			if err == nil {
				_, err = client.Do(r) //nolint:bodyclose // there is no response
			}
			written <- err
		}()
		time.Sleep(100 * time.Millisecond) // the followers have it
		leader.machine.kill(leader)
		if told, _ := io.ReadAll(watch.Body); strings.Contains(string(told), "put") {
			t.Errorf("the watch told %s", told)
		}
		if err := <-written; err == nil {
			t.Error("the write was answered")
		}
	})
}

// The clock runs on while a kill waits for a heartbeat that is being handled, although others ask
// for the machine's process. Otherwise this test hangs.
func TestKillOfBusyNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(Config{Seed: 1, Nodes: 3})
		defer c.stop()
		if err := c.bootstrap(t.Context()); err != nil {
			t.Fatal(err)
		}
		m := c.machines[0]
		if m == c.leader().machine {
			m = c.machines[1]
		}
		m.taken.Store(int64(time.Minute))
		time.Sleep(20 * time.Second)
		m.taken.Store(0)
		c.running.Go(func() { m.kill(m.current()) })
		time.Sleep(time.Millisecond)
		if m.process() != nil {
			t.Errorf("%s still serves", m.id)
		}
		time.Sleep(time.Minute) // until its goroutines have woken up
	})
}

// A leader whose store has stalled is killed, but may still build a request. What it reads in place
// of its entries must not have the term of a placeholder, or the request violates an invariant.
func TestKilledLeaderReadsNoPlaceholders(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(Config{Seed: 1, Nodes: 3})
		defer c.stop()
		if err := c.bootstrap(t.Context()); err != nil {
			t.Fatal(err)
		}
		leader := c.leader()
		_, heal := setDisks([]*machine{leader.machine}, 2*stallTimeout)
		defer heal()
		_, _ = leader.node.Propose(t.Context(), command.Write(command.Put([]byte("k"), nil))) // it stalls the store
		<-leader.ctx.Done()
		var entry raft.Log
		if err := leader.store.GetLog(1, &entry); err != nil || entry.Type != raft.LogNoop || entry.Term == 0 {
			t.Errorf("got %+v and error %v, want a no-op with a term", entry, err)
		}
		time.Sleep(time.Minute) // until its goroutines have finished
	})
}
