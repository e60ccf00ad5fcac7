package main

import (
	"time"

	"golang.org/x/sys/unix"

	"github.com/forkbikash/keyval/apps/keyval/lab/fleet"
)

// cpuTime reads the process's CPU clock. The 10 ms ticks of [fleet.Process.CPU] are too
// coarse for an idle store.
func cpuTime(p *fleet.Process) time.Duration {
	const schedulerClock = 2 // the clock ID is what clock_getcpuclockid(3) returns
	var t unix.Timespec
	if err := unix.ClockGettime(int32(^p.PID()<<3|schedulerClock), &t); err != nil {
		return p.CPU()
	}
	return time.Duration(t.Nano())
}
