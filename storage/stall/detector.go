package stall

import (
	"fmt"
	"sync"
	"time"
)

// Error is returned by a call that hung and by every later call.
type Error struct {
	Call  string        // the method that did not return
	After time.Duration // the timeout
}

func (e *Error) Error() string {
	return fmt.Sprintf("the log store hangs: %s did not return within %v", e.Call, e.After)
}

const (
	// A call is slow after slowTicks consecutive ticks. Unless [Options.SlowAfter] is set, it is
	// hung after twice as many.
	slowTicks = 4

	// During a Scrub, a call may take scrubFactor times as long, but no more than maxScrub unless
	// the timeout itself is longer.
	scrubFactor = 60
	maxScrub    = 15 * time.Minute
)

// Detector tracks the calls in progress on a store. It is safe for concurrent use.
type Detector struct {
	timeout  time.Duration
	interval time.Duration // between ticks
	stopping <-chan struct{}
	onFail   func(error)
	report   sync.Once // runs onFail; later callers wait until it returns

	mu      sync.Mutex
	calls   []call // grows to the peak number of concurrent calls
	timer   *time.Timer
	ticking bool
	closed  bool
	hung    *Error

	scrubs     int // in progress
	scrubTicks int // since the last one began
}

// call is a slot for a call in progress. Its name is empty while the slot is free.
type call struct {
	name  string
	ticks int // full tick intervals elapsed
}

func newDetector(o Options) *Detector {
	d := &Detector{timeout: max(o.Timeout, time.Millisecond), stopping: o.Stopping, onFail: o.OnFail}
	if d.onFail == nil {
		d.onFail = func(error) {}
	}
	d.interval = d.timeout / (2 * slowTicks)
	if o.SlowAfter > 0 {
		d.interval = min(d.interval, max(o.SlowAfter, time.Millisecond)/slowTicks)
	}
	d.timer = time.AfterFunc(time.Hour, d.tick)
	d.timer.Stop()
	return d
}

// Err returns an error if a call has hung or has been running for at least half the
// timeout, or for [Options.SlowAfter]. The node should then receive no traffic.
func (d *Detector) Err() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.hung != nil {
		return d.hung
	}
	for _, c := range d.calls {
		if c.name != "" && c.ticks >= slowTicks {
			return fmt.Errorf("the log store is slow: %s has not returned for %v, and the node stops at %v",
				c.name, d.interval*time.Duration(c.ticks), d.timeout)
		}
	}
	return nil
}

// Do runs a call and tracks its duration, like that of a call to the store. It serves other I/O that the
// store waits for. A nil Detector only runs the call.
func (d *Detector) Do(name string, run func() error) (err error) {
	if d == nil {
		return run()
	}
	slot, err := d.begin(name)
	if err != nil {
		return err
	}
	defer func() { // also when it panics
		if hung := d.end(slot); hung != nil {
			err = d.fail(hung)
		}
	}()
	return run()
}

// begin registers a call, or fails if an earlier one has hung.
func (d *Detector) begin(name string) (slot int, err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.hung != nil {
		return 0, d.hung
	}
	c := call{name: name}
	switch {
	case d.ticking:
		c.ticks = -1 // the next tick comes too soon to count
	case !d.closed:
		d.ticking = true
		d.timer.Reset(d.interval)
	}
	for i := range d.calls {
		if d.calls[i].name == "" {
			d.calls[i] = c
			return i, nil
		}
	}
	d.calls = append(d.calls, c)
	return len(d.calls) - 1, nil
}

func (d *Detector) end(slot int) *Error {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.calls[slot] = call{}
	return d.hung
}

func (d *Detector) addScrubs(n int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.scrubs, d.scrubTicks = d.scrubs+n, 0
}

// tick ages the calls in progress. The timer runs only while there are any, so an idle
// store costs nothing.
func (d *Detector) tick() {
	if hung := d.age(); hung != nil {
		_ = d.fail(hung) // reported through onFail; there is no caller to return it to
	}
}

func (d *Detector) age() *Error {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.ticking = false
	if d.closed || d.hung != nil {
		return d.hung
	}
	counts, limit := true, d.limit()
	hungTicks := int(limit / d.interval)
	if d.scrubs > 0 {
		d.scrubTicks++
		factor := min(max(maxScrub/limit, 1), scrubFactor) // only one tick in so many counts
		counts, limit = d.scrubTicks%int(factor) == 0, factor*limit
	}
	for i := range d.calls {
		c := &d.calls[i]
		if c.name == "" {
			continue
		}
		if d.ticking = true; !counts {
			continue
		}
		if c.ticks++; c.ticks >= hungTicks {
			d.hung = &Error{Call: c.name, After: limit}
		}
	}
	switch {
	case d.hung != nil:
		d.ticking = false
	case d.ticking:
		d.timer.Reset(d.interval)
	}
	return d.hung
}

// limit returns how long a call may take.
func (d *Detector) limit() time.Duration {
	select {
	case <-d.stopping:
		return 2 * slowTicks * d.interval
	default:
		return d.timeout
	}
}

// fail calls onFail once, and returns only after onFail has.
func (d *Detector) fail(hung *Error) error {
	d.report.Do(func() { d.onFail(hung) })
	return hung
}

// stop stops the detector. It returns an error if a call has hung.
func (d *Detector) stop() error {
	if d == nil {
		return nil
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.hung != nil {
		return d.hung
	}
	d.closed = true
	d.timer.Stop()
	return nil
}
