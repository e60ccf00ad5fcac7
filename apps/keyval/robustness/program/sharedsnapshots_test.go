//go:build long

package program_test

import (
	"crypto/rand"
	"errors"
	"fmt"
	"net/http"
	"path/filepath"
	"strings"
	"testing"
)

// A node whose large snapshots share files restarts after a kill, works with the offline commands, and
// sends snapshots to other nodes. Its marker has a format that releases without shared files refuse.
func TestSnapshotsShareFiles(t *testing.T) {
	t.Parallel()
	// No snapshot is taken until all large values are written.
	c := newCluster(t, "wal", append([]string{"-snapshot-interval=50ms", "-snapshot-threshold=100", "-trailing-logs=5"}, fast...)...)
	n := c.found()
	large := make([]byte, 900_000)
	for i := range 90 {
		_, _ = rand.Read(large)                  // it never fails
		await(t, "a large write", func() error { // the node may be shedding load
			a, err := n.do(http.MethodPut, fmt.Sprint("/key/large", i), string(large))
			return errors.Join(err, a.is(http.StatusOK, ""))
		})
	}
	acked := make(map[string]string)
	await(t, "a snapshot that shares files", func() error {
		for range 20 {
			key := fmt.Sprint("small", len(acked))
			n.put(key, "value")
			acked[key] = "value"
		}
		lists, err := filepath.Glob(filepath.Join(n.Dir, "snapshots", "*[0-9]", "*.part"))
		if err == nil && len(lists) == 0 {
			err = errors.New("there is none")
		}
		return err
	})
	kill9(n)
	if got := succeeds(t, "verify", n.Dir); !strings.Contains(got, "snapshot") {
		t.Errorf("verify says %s", got)
	}
	if marker := readFile(t, filepath.Join(n.Dir, "keyval.json")); !strings.Contains(marker, `"format": 3`) {
		t.Errorf("got the marker %s, want format 3", marker)
	}

	n.start()
	n.awaitReady()
	fresh := c.join(n)
	for i := range 9 { // the checksum covers the rest
		a, b := n.ask(http.MethodGet, fmt.Sprint("/key/large", i), ""), fresh.ask(http.MethodGet, fmt.Sprint("/key/large", i), "")
		if a.status != http.StatusOK || a.body != b.body {
			t.Errorf("large%d is %d and %d bytes", i, len(a.body), len(b.body))
		}
	}
	for key, value := range acked {
		if err := errors.Join(n.has(key, value), fresh.has(key, value)); err != nil {
			t.Error(err)
		}
	}
	c.awaitSameState()
}
