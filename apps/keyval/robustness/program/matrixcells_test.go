//go:build long

package program_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"time"
)

// A holding is a credential with its abilities before and after an ending.
type holding struct {
	*credential
	loss
	requestsOnly bool // its streams are not tried
}

func (h holding) after() abilities { return h.can &^ h.lost }

// A trial is one credential at one node, in all places.
type trial struct {
	holding
	m       *matrix
	at      *node
	name    string
	kept    *visitor // for requests, on connections from before the ending
	streams []*openStream
	close   func()

	repeated bool // an earlier row has shown where this kind of credential never works
}

// tries reports whether the trial includes a place.
func (tr *trial) tries(needs abilities) bool {
	return needs&tr.m.absent == 0 && (!tr.repeated || tr.can.include(needs))
}

// An openStream is a stream that was accepted.
type openStream struct {
	stream
	opened, ended chan struct{}
	why           error // valid once ended is closed
}

type trials []*trial

// newTrials returns a trial for each holding at each node. The caller must close them.
func (m *matrix) newTrials(holdings []holding, at map[string]*node) (all trials) {
	for _, h := range holdings {
		for role, n := range at {
			tr := &trial{holding: h, m: m, at: n, name: h.name + " at the " + role, kept: m.visit(h.credential, n)}
			tr.close, tr.repeated = tr.kept.close, m.tried[h.name]
			all = append(all, tr)
		}
		m.tried[h.name] = true
	}
	return all
}

func (all trials) close() {
	for _, tr := range all {
		tr.close()
	}
}

// each runs a step of all trials in parallel.
func (all trials) each(step func(*trial) error) error {
	return inParallel(all, func(tr *trial) error { return labeled(tr.name, step(tr)) })
}

func inParallel[T any](all []T, do func(T) error) error {
	errs := make([]error, len(all))
	var running sync.WaitGroup
	for i, one := range all {
		running.Go(func() { errs[i] = do(one) })
	}
	running.Wait()
	return errors.Join(errs...)
}

// labeled prefixes a label to each of the errors that are joined in err.
func labeled(label string, err error) error {
	joined, ok := err.(interface{ Unwrap() []error })
	switch {
	case err == nil:
		return nil
	case !ok || errors.Is(err, errClosed):
		return fmt.Errorf("%s: %v", label, err)
	}
	var errs []error
	for _, one := range joined.Unwrap() {
		errs = append(errs, labeled(label, one))
	}
	return errors.Join(errs...)
}

// before checks that the credential works where it should and nowhere else, and leaves its streams
// open.
func (tr *trial) before() error {
	return errors.Join(tr.openStreams(), labeled("before", tr.expectRequests(tr.kept, tr.can, nil)), tr.stillOpen(tr.streams))
}

// streamsEnd waits for the end of the streams that need a lost ability. It sends nothing that could
// wake them.
func (tr *trial) streamsEnd() error {
	var errs []error
	grace := tr.newGrace()
	for _, s := range tr.streams {
		if tr.survives(s) {
			continue
		}
		for !closed(s.ended) && grace.wait() {
		}
		switch {
		case !closed(s.ended):
			errs = append(errs, fmt.Errorf("%s: still open", s.name))
		case !errors.Is(s.why, errRefused) && !tr.anyReason && (tr.certificate == nil || !errors.Is(s.why, errClosed)):
			errs = append(errs, fmt.Errorf("%s: ended with %v, want a refusal", s.name, s.why))
		}
	}
	return errors.Join(errs...)
}

func (tr *trial) survives(s *openStream) bool {
	return tr.after().include(s.needs) || tr.exceptEtcdStreams && s.method != ""
}

// afterwards tries every place on the existing connections, and then on new ones.
func (tr *trial) afterwards() error {
	return errors.Join(
		labeled("kept-alive", tr.expectRequests(tr.kept, tr.after(), tr.newGrace())),
		tr.anew(),
		tr.stillOpen(slices.DeleteFunc(slices.Clone(tr.streams), func(s *openStream) bool { return !tr.survives(s) })),
	)
}

// anew tries every request, and every stream that must be refused, on new connections.
func (tr *trial) anew() error {
	v := tr.m.visit(tr.credential, tr.at)
	defer v.close()
	errs := []error{tr.expectRequests(v, tr.after(), nil)}
	for _, s := range matrixStreams {
		if tr.can.include(s.needs) && !tr.after().include(s.needs) {
			errs = append(errs, labeled(s.name, expect(false, nil, func(ctx context.Context) error { return s.tryOpen(ctx, v) })))
		}
	}
	return labeled("new connection", errors.Join(errs...))
}

func (tr *trial) expectRequests(v *visitor, can abilities, grace *grace) error {
	var errs []error
	for _, r := range matrixRequests {
		if !tr.tries(r.needs) {
			continue
		}
		errs = append(errs, labeled(r.name, expect(can.include(r.needs), grace, func(ctx context.Context) error { return r.try(ctx, v) })))
	}
	return errors.Join(errs...)
}

// unavailableFor is how long a cell may get neither access nor a refusal, as during an election.
const unavailableFor = time.Minute

// expect tries a cell until it is granted or refused. A cell that must be refused may be granted
// only while grace lasts.
func expect(granted bool, grace *grace, try func(context.Context) error) error {
	all, cancel := context.WithTimeout(context.Background(), unavailableFor)
	defer cancel()
	var last error
	pause := pollInterval
	for all.Err() == nil {
		ctx, cancel := context.WithCancel(all)
		err := try(ctx)
		cancel()
		switch {
		case errors.Is(err, errInapplicable), err == nil && granted, errors.Is(err, errRefused) && !granted:
			return nil
		case errors.Is(err, errRefused):
			return fmt.Errorf("%v, want access", err)
		case err == nil && !grace.wait():
			return errors.New("granted, want a refusal")
		case err != nil && all.Err() == nil:
			last = err
			time.Sleep(pause)
			pause = min(2*pause, time.Second)
		}
	}
	return fmt.Errorf("neither granted nor refused; the last error is %v", last)
}

// A grace is the time that a node has to end access. The product promises one second. A grace lasts
// five seconds on an idle machine, which is less than the period of any timer that could end a stream
// instead. It is measured in round trips to the node, so it is longer when the machine is busy.
type grace struct {
	at   *node
	left int
}

func (tr *trial) newGrace() *grace { return &grace{at: tr.at, left: 100} }

// wait reports false if no time is left.
func (g *grace) wait() bool {
	if g == nil || g.left == 0 {
		return false
	}
	g.left--
	time.Sleep(50 * time.Millisecond)
	_, _ = g.at.do(http.MethodGet, "/healthz", "") // only its duration matters
	return true
}

// openStreams opens the streams that the credential allows, and checks that the others are refused.
func (tr *trial) openStreams() error {
	if tr.requestsOnly {
		return nil
	}
	ctx, cancel := context.WithCancel(context.Background())
	v, closeKept := tr.m.visit(tr.credential, tr.at), tr.close
	tr.close = func() {
		cancel()
		for _, s := range tr.streams {
			<-s.ended
		}
		v.close()
		closeKept()
	}
	var errs []error
	for _, s := range matrixStreams {
		if !tr.tries(s.needs) {
			continue
		}
		try := func(ctx context.Context) error { return s.tryOpen(ctx, v) }
		if tr.can.include(s.needs) {
			try = func(waiting context.Context) error { return tr.keepOpen(waiting, s.start(ctx, v)) }
		}
		errs = append(errs, labeled(s.name, expect(tr.can.include(s.needs), nil, try)))
	}
	return labeled("before", errors.Join(errs...))
}

func (tr *trial) keepOpen(ctx context.Context, s *openStream) (err error) {
	if !s.silent {
		err = s.awaitOpen(ctx)
	}
	if err == nil {
		tr.streams = append(tr.streams, s)
	}
	return err
}

func (tr *trial) stillOpen(streams []*openStream) error {
	var errs []error
	for _, s := range streams {
		if closed(s.ended) {
			errs = append(errs, fmt.Errorf("%s: ended with %v, want it open", s.name, s.why))
		}
	}
	return errors.Join(errs...)
}

func (s stream) start(ctx context.Context, v *visitor) *openStream {
	o := &openStream{stream: s, opened: make(chan struct{}), ended: make(chan struct{})}
	go func() {
		defer close(o.ended)
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		if o.why = s.run(ctx, v, sync.OnceFunc(func() { close(o.opened) })); o.why == nil {
			o.why = errors.New("no error")
		}
	}()
	return o
}

// tryOpen returns nil if the stream is accepted. It stays open until ctx ends.
func (s stream) tryOpen(ctx context.Context, v *visitor) error { return s.start(ctx, v).awaitOpen(ctx) }

func (s *openStream) awaitOpen(ctx context.Context) error {
	select {
	case <-s.opened:
	case <-s.ended:
	case <-ctx.Done():
		return ctx.Err()
	}
	if closed(s.opened) {
		return nil
	}
	return s.why
}

func closed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// leaderlessFor is how long a request waits at a node without a leader before it counts as not served.
const leaderlessFor = 3 * time.Second

// noneGranted tries the places that the credential has lost, at a node without a leader, where any
// error is acceptable. It tries them concurrently, because some wait for a leader.
func (tr *trial) noneGranted() error {
	places := slices.Clone(matrixRequests)
	for _, s := range matrixStreams {
		places = append(places, request{s.name, s.needs, s.tryOpen})
	}
	return tr.noneGrantedOf(places)
}

func (tr *trial) noneGrantedOf(places []request) error {
	ctx, cancel := context.WithTimeout(context.Background(), leaderlessFor)
	defer cancel()
	return inParallel(places, func(r request) error {
		isLost := tr.can.include(r.needs) && !tr.after().include(r.needs)
		if isLost && !tr.servedWithoutLeader(r.name) && r.try(ctx, tr.kept) == nil {
			return fmt.Errorf("%s: granted without a leader", r.name)
		}
		return nil
	})
}
