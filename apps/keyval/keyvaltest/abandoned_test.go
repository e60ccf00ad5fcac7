//go:build long

package keyvaltest_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net/http"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/keyvaltest"
	"github.com/forkbikash/keyval/client"
)

// Each writer counts up in a key of its own, and gives up on a write after a few milliseconds. They are enough
// to share a stream.
func TestAbandonedWriteNeverReplacesTheNext(t *testing.T) {
	for _, name := range []string{"stream", "embedded"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			cluster := keyvaltest.NewCluster(t, 3)
			for range 3 {
				leader := cluster.Leader()
				c, err := client.New(cluster.Addrs(), client.Options{Transport: writesOnStreams{new(http.Transport)}})
				if err != nil {
					t.Fatal(err)
				}
				t.Cleanup(c.Close)
				if name == "embedded" {
					c = cluster.ClientOf((leader + 1) % 3)
				}
				prefix := fmt.Sprint(rand.Uint64(), "/")
				changes := cluster.Client().Watch(t.Context(), client.Prefix(prefix))
				writing, stop := context.WithCancel(t.Context())
				var writers sync.WaitGroup
				for i := range 32 {
					writers.Go(func() { countUp(writing, c, fmt.Sprint(prefix, i)) })
				}
				time.Sleep(300 * time.Millisecond)
				cluster.Crash(leader)
				cluster.Leader()
				time.Sleep(300 * time.Millisecond)
				stop()
				writers.Wait()
				cluster.Restart(leader)
				if _, err := cluster.Client().Put(t.Context(), prefix+"end", []byte("0")); err != nil {
					t.Fatal(err)
				}
				last := map[string]int{}
				for change, err := range changes {
					if err != nil {
						t.Fatal(err)
					}
					if change.Key == prefix+"end" {
						break
					}
					n, _ := strconv.Atoi(string(change.Value))
					if n <= last[change.Key] {
						t.Fatalf("%s went from %d to %d", change.Key, last[change.Key], n)
					}
					last[change.Key] = n
				}
			}
		})
	}
}

// writesOnStreams refuses to send a put as a request of its own. A node that is busy can swap two of those.
type writesOnStreams struct{ *http.Transport }

func (t writesOnStreams) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.Method == http.MethodPut {
		<-r.Context().Done()
		return nil, r.Context().Err()
	}
	return t.Transport.RoundTrip(r)
}

func countUp(ctx context.Context, c *client.Client, key string) {
	for range 10 { // until the stream is open
		_, _ = c.Get(ctx, key)
	}
	for n := 1; ctx.Err() == nil; n++ {
		impatient, cancel := context.WithTimeout(ctx, 2*time.Millisecond+rand.N(20*time.Millisecond))
		_, _ = c.Put(impatient, key, []byte(strconv.Itoa(n)))
		cancel()
	}
}
