package etcdapi

import "sync/atomic"

// pool runs functions concurrently, and reuses up to [workers] goroutines, so that their stacks need
// not grow again.
type pool struct {
	work  chan func()     // unbuffered
	ended <-chan struct{} // ends the idle goroutines
	size  atomic.Int64
}

// run starts f without waiting for a goroutine to become idle.
func (p *pool) run(f func()) {
	select {
	case p.work <- f:
	default:
		go p.serve(f)
	}
}

func (p *pool) serve(f func()) {
	stays := p.size.Add(1) <= workers
	defer p.size.Add(-1)
	for f(); stays; f() {
		select {
		case f = <-p.work:
		case <-p.ended:
			return
		}
	}
}
