//go:build linux

package process

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

func TestConnectionsShareAThinLink(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := NewNetwork(nil)
		defer n.Close()
		n.Set(map[[2]string]Link{{"a", "b"}: {BytesPerSecond: 1000}})
		began := time.Now()
		var senders sync.WaitGroup
		for _, to := range []string{"b", "b", "c"} {
			senders.Go(func() { n.transmit("a", to, 1500) })
		}
		if senders.Wait(); time.Since(began) != 3*time.Second {
			t.Errorf("it took %v, want 3s", time.Since(began))
		}
	})
}
