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
func (r *reloader[C]) start() error {
	if r.log == nil {
		r.log = slog.New(slog.DiscardHandler)
	}
	found, err := r.read()
	if err != nil {
		return err
	}
	own, err := r.use(found)
	if err != nil {
		return err
	}
	r.markInUse(state[C]{contents: found}, own)
	ctx, stop := context.WithCancel(context.Background())
	r.stop, r.asked = stop, make(chan chan struct{})
	r.running.Go(func() { r.watch(ctx) })
	return nil
}

func (r *reloader[C]) close() {
	r.stop()
	r.running.Wait()
}

func (r *reloader[C]) watch(ctx context.Context) {
	tick := time.NewTicker(checkEvery)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case done := <-r.asked:
			r.check()
			close(done)
		case <-tick.C:
			r.check()
			r.warnExpiry()
		}
	}
}

// refresh returns once the current files are in use, or ctx is done.
func (r *reloader[C]) refresh(ctx context.Context) error {
	done := make(chan struct{})
	select {
	case r.asked <- done:
	case <-ctx.Done():
		return ctx.Err()
	}
	<-done
	return nil
}

// check reloads files that have changed. It often sees them half-written, or the new certificate
// with the old key, so it logs an error only if nothing has changed since the previous check.
func (r *reloader[C]) check() {
	var found state[C]
	var err error
	if found.contents, err = r.read(); err != nil {
		found.err = err.Error()
	}
	settled := found == r.seen
	r.seen = found
	if found == r.inUse {
		r.refused = state[C]{}
		return
	}
	var own *x509.Certificate
	if err == nil {
		own, err = r.use(found.contents)
	}
	if err == nil {
		r.markInUse(found, own)
		r.log.Info("new certificates are in use for new connections", "cert", r.cert, "expires", own.NotAfter)
		return
	}
	if settled && found != r.refused {
		r.refused = found
		r.log.Error("new certificates cannot be used; keeping the previous ones", "error", err)
	}
}

func (r *reloader[C]) markInUse(found state[C], own *x509.Certificate) {
	r.inUse, r.own, r.warnedAt = found, own, time.Time{}
}

// warnExpiry warns once a day in the last tenth of the certificate's life.
func (r *reloader[C]) warnExpiry() {
	now := time.Now()
	left := r.own.NotAfter.Sub(now)
	if left > r.own.NotAfter.Sub(r.own.NotBefore)/10 || now.Sub(r.warnedAt) < 24*time.Hour {
		return
	}
	r.warnedAt = now
	r.log.Warn(r.whose+" expires soon; after that, "+r.refuse, "cert", r.cert, "expires", r.own.NotAfter)
}
