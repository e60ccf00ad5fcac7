package certs

import (
	"context"
	"crypto/x509"
	"log/slog"
	"sync"
	"time"
)

// checkEvery is how often the files are polled for changes.
const checkEvery = time.Second

// reloader applies changed files to new connections while a node runs. If the new files are
// unusable, it logs an error and keeps the previous ones.
type reloader[C comparable] struct {
	cert   string // the file of the node's certificate
	whose  string // describes the certificate in the expiry warning
	refuse string // describes the effect of its expiry
	read   func() (C, error)
	// use builds and installs the TLS configuration for the files' contents. On error it changes
	// nothing.
	use func(C) (*x509.Certificate, error)
	log *slog.Logger

	stop    context.CancelFunc
	running sync.WaitGroup
	asked   chan chan struct{} // requests from refresh

	// These fields belong to the watch goroutine.
	own                  *x509.Certificate
	inUse, seen, refused state[C]
	warnedAt             time.Time
}

// state is what the files held at one moment, or why they could not be read.
type state[C comparable] struct {
	contents C
	err      string
}

// start loads the files, and watches them until close.
func (f *reloader[C]) start() error {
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
	f.markInUse(state[C]{contents: found}, own)
	ctx, stop := context.WithCancel(context.Background())
	f.stop, f.asked = stop, make(chan chan struct{})
	f.running.Go(func() { f.watch(ctx) })
	return nil
}

func (f *reloader[C]) close() {
	f.stop()
	f.running.Wait()
}

func (f *reloader[C]) watch(ctx context.Context) {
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
			f.warnExpiry()
		}
	}
}

// refresh returns once the current files are in use, or ctx is done.
func (f *reloader[C]) refresh(ctx context.Context) error {
	done := make(chan struct{})
	select {
	case f.asked <- done:
	case <-ctx.Done():
		return ctx.Err()
	}
	<-done
	return nil
}

// check reloads files that have changed. It often sees them half-written, or the new certificate
// with the old key, so it logs an error only if nothing has changed since the previous check.
func (f *reloader[C]) check() {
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
		f.markInUse(found, own)
		f.log.Info("new certificates are in use for new connections", "cert", f.cert, "expires", own.NotAfter)
		return
	}
	if settled && found != f.refused {
		f.refused = found
		f.log.Error("new certificates cannot be used; keeping the previous ones", "error", err)
	}
}

func (f *reloader[C]) markInUse(found state[C], own *x509.Certificate) {
	f.inUse, f.own, f.warnedAt = found, own, time.Time{}
}

// remind warns once a day in the last tenth of the certificate's life.
func (f *reloader[C]) warnExpiry() {
	now := time.Now()
	left := f.own.NotAfter.Sub(now)
	if left > f.own.NotAfter.Sub(f.own.NotBefore)/10 || now.Sub(f.warnedAt) < 24*time.Hour {
		return
	}
	f.warnedAt = now
	f.log.Warn(f.whose+" expires soon; after that, "+f.refuse, "cert", f.cert, "expires", f.own.NotAfter)
}
