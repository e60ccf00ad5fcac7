//go:build long

package program_test

import (
	"crypto/rand"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/internal/disk/files"
)

// stateEnv names the variable that sets the size of the state to test with, in MiB.
const stateEnv = "KEYVAL_TEST_STATE"

// Disk usage always stays below three times the state plus 512 MiB, however much is written and even if
// no value compresses, as docs/log-stores.md promises. Snapshots take less than 2.25 times the state,
// plus the part of a third snapshot that is written before space is freed for it. That bound can also
// be checked at a small scale.
func TestDiskIsBoundedByTheState(t *testing.T) {
	const value, third = 500_000, 80 << 20
	mib := 160
	if given, err := strconv.Atoi(os.Getenv(stateEnv)); err == nil {
		mib = given
	}
	n := newCluster(t, "").found()
	keys := mib << 20 / value
	var most, mostSnapshots int64
	stop, stopped := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(stopped)
		for {
			select {
			case <-stop:
				return
			case <-time.After(20 * time.Millisecond):
				all, _ := files.Size(n.Dir) // files that are deleted meanwhile do not count
				snapshots, _ := files.Size(filepath.Join(n.Dir, "snapshots"))
				most, mostSnapshots = max(most, all), max(mostSnapshots, snapshots)
			}
		}
	}()
	var writers sync.WaitGroup
	for w := range 8 {
		writers.Go(func() {
			random := make([]byte, value)
			for i := w; i < 4*keys; i += 8 {
				_, _ = rand.Read(random) // never fails
				a, err := n.do(http.MethodPut, fmt.Sprint("/key/", i%keys), string(random))
				for err == nil && a.status == http.StatusServiceUnavailable { // the node is shedding load
					time.Sleep(10 * time.Millisecond)
					a, err = n.do(http.MethodPut, fmt.Sprint("/key/", i%keys), string(random))
				}
				if err := errors.Join(err, a.is(http.StatusOK, "")); err != nil {
					t.Error(err)
				}
			}
		})
	}
	writers.Wait()
	close(stop)
	<-stopped
	u := n.mustStatus().Usage
	state := int64(u.StateBytes + u.HistoryBytes)
	t.Logf("a state of %d MiB took at most %d MiB of the disk, its snapshots %d MiB and its log at last %d MiB",
		state>>20, most>>20, mostSnapshots>>20, u.LogBytes>>20)
	if most > 3*state+512<<20 || mostSnapshots > 2*state+state/4+third {
		t.Error("disk usage exceeds the bound")
	}
}
