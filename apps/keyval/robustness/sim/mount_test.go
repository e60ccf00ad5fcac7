package sim

import (
	"testing"
	"testing/synctest"

	"github.com/hashicorp/raft"
)

// A killed process's later writes never reach the disk that the next process sees, however shortly
// before the kill they began.
func TestKilledProcessWritesNothing(t *testing.T) {
	for range 20 {
		found := newDisk(false, false)
		found.delay.Store(0)
		m := &mount{}
		m.disk.Store(found)
		full, done := make(chan struct{}), make(chan error, 1)
		go func() {
			for i := range uint64(1020) {
				if i == 1000 { // which take a while to copy
					close(full)
				}
				if err := m.StoreLogs([]*raft.Log{{Index: i + 1}}); err != nil {
					done <- err
					return
				}
			}
			done <- nil
		}()
		<-full
		m.leave()
		if err := <-done; err != nil {
			t.Fatal(err)
		}
		if left := m.disk.Load(); !left.has(found.last) {
			t.Fatalf("the disk has entry %d, which was written after the end", found.last)
		}
	}
}

// A write that begins while another is failing is lost with it, so it must not succeed.
func TestWriteDuringFailingWrite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := &mount{}
		m.disk.Store(newDisk(false, false))
		m.disk.Load().fails.Store(true)
		first := make(chan error)
		go func() { first <- m.Set([]byte("a"), nil) }()
		synctest.Wait()
		second := m.Set([]byte("b"), nil)
		if err := <-first; err == nil || second == nil {
			t.Errorf("got errors %v and %v, want two", err, second)
		}
	})
}
