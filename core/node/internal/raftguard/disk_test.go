package raftguard

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestDiskExcludesPauses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := new(Raft)
		pause := func() { // no timer fires in a paused process
			synctest.Wait()
			r.disk.timer.Stop()
			time.Sleep(3 * time.Second)
			r.disk.timer.Reset(0)
		}
		expect := func(when string, pending, last time.Duration) {
			t.Helper()
			if d, _ := r.Disk(); d.Pending != pending || d.Last != last {
				t.Errorf("%s: got %+v, want Pending %v and Last %v", when, d, pending, last)
			}
		}
		r.disk.begin()
		pause()
		expect("after a pause", 0, 0)
		time.Sleep(4 * time.Second)
		expect("while the disk hangs", 4*time.Second, 0)
		pause()
		r.disk.end(1)
		expect("after a write that ends with a pause", 0, 4*time.Second)

		time.Sleep(time.Minute)
		r.disk.begin()
		time.Sleep(2 * time.Second)
		r.disk.end(1)
		expect("after a slow write on an idle disk", 0, 2*time.Second)
	})
}
