package certs

import (
	"context"
	"crypto/x509"
	"log/slog"
	"sync"
	"time"
)

// checkEvery is how often the files are read again, and so how long new ones wait.
const checkEvery = time.Second

// follower takes over files that change while a node runs, for connections that begin from
// then on. Files that cannot be used are logged, and those before stay in use.
type follower[C comparable] struct {
	cert   string // the file of the node's certificate
	whose  string // in the log: whose certificate that is
	refuse string // and who takes it no more once it has ended
	read   func() (C, error)
	// use makes settings of what the files hold, and has them used. Nothing changes with
	// an error.
	use func(C) (*x509.Certificate, error)
	log *slog.Logger

	stop    context.CancelFunc
	running sync.WaitGroup
	asked   chan chan struct{} // by refresh

	// What follows belongs to the goroutine that watches.
	own                  *x509.Certificate
	inUse, seen, refused state[C]
	reminded             time.Time
}

// state is what the files held at one moment, or why they could not be read.
type state[C comparable] struct {
	contents C
	err      string
}

// start uses the files, and watches them until close.
func (f *follower[C]) start() error {
	if f.log == nil {
		f.log = slog.New(slog.DiscardHandler)
	}
	found, err := f.read()
	if err != nil {
		return err
	}
	own, err := f.use(found)
	if err != nil {
		return err
	}
	f.took(state[C]{contents: found}, own)
	ctx, stop := context.WithCancel(context.Background())
	f.stop, f.asked = stop, make(chan chan struct{})
	f.running.Go(func() { f.watch(ctx) })
	return nil
}

func (f *follower[C]) close() {
	f.stop()
	f.running.Wait()
}

func (f *follower[C]) watch(ctx context.Context) {
	tick := time.NewTicker(checkEvery)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case done := <-f.asked:
			f.check()
			close(done)
		case <-tick.C:
			f.check()
			f.remind()
		}
	}
}

// refresh returns once the files are in use as they are now, or ctx ends.
func (f *follower[C]) refresh(ctx context.Context) error {
	done := make(chan struct{})
	select {
	case f.asked <- done:
	case <-ctx.Done():
		return ctx.Err()
	}
	<-done
	return nil
}

// check takes over files that have changed. They are often seen half-written, or
// the certificate before the key, so only what stayed the same since the check
// before is complained of.
func (f *follower[C]) check() {
	var found state[C]
	var err error
	if found.contents, err = f.read(); err != nil {
		found.err = err.Error()
	}
	settled := found == f.seen
	f.seen = found
	if found == f.inUse {
		f.refused = state[C]{}
		return
	}
	var own *x509.Certificate
	if err == nil {
		own, err = f.use(found.contents)
	}
	if err == nil {
		f.took(found, own)
		f.log.Info("new certificates are in use for new connections", "cert", f.cert, "expires", own.NotAfter)
		return
	}
	if settled && found != f.refused {
		f.refused = found
		f.log.Error("new certificates cannot be used; those before stay in use", "error", err)
	}
}

func (f *follower[C]) took(found state[C], own *x509.Certificate) {
	f.inUse, f.own, f.reminded = found, own, time.Time{}
}

// remind warns once a day in the last tenth of the certificate's life.
func (f *follower[C]) remind() {
	now := time.Now()
	left := f.own.NotAfter.Sub(now)
	if left > f.own.NotAfter.Sub(f.own.NotBefore)/10 || now.Sub(f.reminded) < 24*time.Hour {
		return
	}
	f.reminded = now
	f.log.Warn(f.whose+" expires soon; from then on "+f.refuse, "cert", f.cert, "expires", f.own.NotAfter)
}
