package bench

import (
	"cmp"
	"errors"
	"io"
	"net"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/forkbikash/keyval/rafttransport/slowlink"
)

// A limit is what the network and the disk take for a commit, without any program around them.
type limit struct {
	roundTrip  time.Duration // to the quorum
	sync       time.Duration
	sharedSync time.Duration // while all nodes sync on this one disk
}

// total has one sync, because the leader writes while the entry travels.
func (l limit) total() time.Duration { return l.roundTrip + l.sync }

// measureLimit measures the limit of s on the disk of dir.
func measureLimit(dir string, s setup) (l limit, err error) {
	var errs [3]error
	l.roundTrip, errs[0] = measureRoundTrip(s.network.toQuorum(s.nodes))
	l.sync, errs[1] = measureSync(dir, 1)
	l.sharedSync, errs[2] = measureSync(dir, s.nodes)
	return l, errors.Join(errs[:]...)
}

// probeBytes is about the size of a log entry with one write.
const probeBytes = 256

// measureRoundTrip times an echo over TCP, through a link with that round trip unless it is zero.
func measureRoundTrip(configured time.Duration) (time.Duration, error) {
	server, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return 0, err
	}
	var echoing sync.WaitGroup
	defer echoing.Wait()
	defer server.Close()
	echoing.Go(func() {
		if conn, err := server.Accept(); err == nil {
			defer conn.Close()
			_, _ = io.Copy(conn, conn) // the client sees any error
		}
	})
	addr := server.Addr().String()
	if configured > 0 {
		link, err := slowlink.Listen(addr, slowlink.Config{Delay: configured / 2})
		if err != nil {
			return 0, err
		}
		defer link.Close() //nolint:errcheck // it holds no data
		addr = link.Addr()
	}
	conn, err := net.Dial("tcp", addr)
	if err != nil {
		return 0, err
	}
	defer conn.Close()
	data := make([]byte, probeBytes)
	return medianTime(func() error {
		if _, err := conn.Write(data); err != nil {
			return err
		}
		_, err := io.ReadFull(conn, data)
		return err
	})
}

// measureSync times the cheapest durable write, one that allocates nothing, while that many writers
// make it in a file each.
func measureSync(dir string, writers int) (time.Duration, error) {
	took, errs := make([]time.Duration, writers), make([]error, writers)
	var writing sync.WaitGroup
	for i := range writers {
		f, err := os.CreateTemp(dir, "sync")
		if errs[i] = err; err != nil {
			break
		}
		writing.Go(func() {
			data := make([]byte, probeBytes)
			took[i], errs[i] = medianTime(func() error { return writeSynced(f, data, 0) })
			errs[i] = errors.Join(errs[i], f.Close())
		})
	}
	writing.Wait()
	return median(took), errors.Join(errs...)
}

func writeSynced(f *os.File, data []byte, at int64) error {
	if _, err := f.WriteAt(data, at); err != nil {
		return err
	}
	return datasync(f)
}

// medianTime times f for 30 ms, and at least three times.
func medianTime(f func() error) (time.Duration, error) {
	var took []time.Duration
	for first := time.Now(); len(took) < 3 || time.Since(first) < 30*ms; {
		began := time.Now()
		if err := f(); err != nil {
			return 0, err
		}
		took = append(took, time.Since(began))
	}
	return median(took), nil
}

func median[T cmp.Ordered](values []T) T { return slices.Sorted(slices.Values(values))[len(values)/2] }
