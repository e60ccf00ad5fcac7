package servers

import (
	"sync"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/lab/fleet"
)

// TrackUnmapped samples the memory of a process without its mapped files, of which Linux keeps no peak. The
// function that it returns ends that, and returns the peak in bytes. It may be called again.
func TrackUnmapped(p *fleet.Process) (peak func() int64) {
	stop, result := make(chan struct{}), make(chan int64)
	go func() {
		for most := int64(0); ; {
			most = max(most, p.UnmappedMemory())
			select {
			case <-stop:
				result <- max(most, p.UnmappedMemory())
				return
			case <-time.After(50 * time.Millisecond):
			}
		}
	}()
	return sync.OnceValue(func() int64 {
		close(stop)
		return <-result
	})
}
