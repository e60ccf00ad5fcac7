package etcdapi

import (
	"context"
	"errors"
	"io"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/forkbikash/keyval/core/access"
	"github.com/forkbikash/keyval/core/fsm"
	"github.com/forkbikash/keyval/core/watch"
)

// watchStream holds the watches of one client stream. One goroutine serves them all, which
// keeps the responses in order. It reads changes only when the client can receive them
// (backpressure), so nothing is queued for a slow client.
type watchStream struct {
	s      *Server
	ctx    context.Context
	to     pb.Watch_WatchServer
	group  *watch.Group
	all    map[int64]*watcher // by their ids
	of     map[*watch.Watch]*watcher
	nextID int64 // the next id to try

	behind   []*watcher // watches with changes to read, served round-robin
	starting int        // how many watches have not caught up since they were created

	user        atomic.Pointer[access.User] // as of the last change of the rules
	userChanged chan struct{}               // signals that the watches must be authorized again

	progressRequested bool   // the client requested the progress of all watches
	upTo              uint64 // the revision that all must reach before progress is sent; 0 if none is pending
}

// watcher is one watch of a client.
type watcher struct {
	*watch.Watch
	id       int64
	keys     fsm.Range
	from     uint64 // the first revision to deliver
	changes  *watch.Chunks
	previous bool // events include the previous version
	fragment bool // large responses are fragmented
	progress bool // it gets progress notifications while idle
	quiet    bool // no events since the last progress tick
	busy     bool // it is in watchStream.behind
	live     bool // it has caught up since it was created
}

// Watch implements pb.WatchServer.
func (s *Server) Watch(to pb.Watch_WatchServer) error {
	if err := s.awaitCaughtUp(to.Context()); err != nil {
		return err
	}
	ws := &watchStream{
		s: s, ctx: to.Context(), to: to, group: callerIn(to.Context()).WatchGroup(),
		all: map[int64]*watcher{}, of: map[*watch.Watch]*watcher{}, userChanged: make(chan struct{}, 1),
	}
	defer ws.leave()
	defer callerIn(ws.ctx).AfterRevoked(ws.noteUser, func(error) {})() // supervise ends the stream
	requests, failed := make(chan *pb.WatchRequest), make(chan error, 1)
	go func() { // until the stream ends, which it does when this method returns
		failed <- receive(to, requests)
	}()
	return ws.serve(requests, failed)
}

// awaitCaughtUp holds back watches at a node that has just started, which would report the replay
// of its log as new changes. After a timeout, clients try another node.
func (s *Server) awaitCaughtUp(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, s.Timeout)
	defer cancel()
	err := s.service.Retry(ctx, true, func() (bool, error) {
		err := s.barrier(ctx, true)
		return err != nil, err
	})
	if err != nil {
		return outOfTime(ctx)
	}
	return nil
}

// receive passes on the client's requests. A client that stops sending keeps its watches.
func receive(from pb.Watch_WatchServer, requests chan<- *pb.WatchRequest) error {
	ctx := from.Context()
	for {
		r, err := from.Recv()
		if errors.Is(err, io.EOF) {
			<-ctx.Done()
			return ctx.Err()
		}
		if err != nil {
			return err
		}
		select {
		case requests <- r:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// always is a closed channel, so it is always ready.
var always = func() <-chan struct{} {
	c := make(chan struct{})
	close(c)
	return c
}()

func (ws *watchStream) serve(requests <-chan *pb.WatchRequest, failed <-chan error) error {
	// Jitter keeps streams that started together from reporting progress at the same time.
	tick := time.NewTicker(ws.s.Progress + rand.N(ws.s.Progress/10+1))
	defer tick.Stop()
	for {
		if err := ws.sendRequestedProgress(); err != nil {
			return err
		}
		turn, more := ws.group.Turn(), always
		if ws.upTo > 0 {
			turn = nil
		}
		if len(ws.behind) == 0 {
			more = nil
		}
		var err error
		select {
		case r := <-requests:
			err = ws.handle(r)
		case <-turn:
			ws.schedule(0, ws.group.Due()...)
		case <-more:
			err = ws.deliver()
		case <-tick.C:
			err = ws.notifyIdle()
		case <-ws.userChanged:
			err = ws.cancelDenied()
		case err = <-failed:
		case <-ws.ctx.Done():
			err = context.Cause(ws.ctx)
		case <-ws.s.service.Watches().Ended():
			err = watch.ErrClosed
		}
		if err != nil {
			return err
		}
	}
}

// noteUser wakes the stream if its user has changed, and not for changes to others. It is called by
// another goroutine.
func (ws *watchStream) noteUser(u *access.User) error {
	if ws.user.Swap(u) != u {
		select {
		case ws.userChanged <- struct{}{}:
		default:
		}
	}
	return nil
}

// cancelDenied cancels the watches on keys that the user may no longer read.
func (ws *watchStream) cancelDenied() error {
	for _, w := range ws.all {
		why, err := ws.authorize(w)
		if why != nil {
			err = ws.cancel(w, why)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (ws *watchStream) leave() {
	for _, w := range ws.all {
		w.Leave()
	}
}

// schedule queues the watches that are behind, or short of revision upTo, and parks the
// others.
func (ws *watchStream) schedule(upTo uint64, all ...*watch.Watch) {
	for _, one := range all {
		w := ws.of[one]
		if one.Behind() || one.At().Revision < upTo {
			w.busy = true
			ws.behind = append(ws.behind, w)
			continue
		}
		if !w.live {
			w.live = true
			ws.starting--
		}
		one.Await()
	}
}

// remove ends a watch.
func (ws *watchStream) remove(w *watcher) {
	if w.busy {
		ws.behind = slices.DeleteFunc(ws.behind, func(other *watcher) bool { return other == w })
	}
	if !w.live {
		ws.starting--
	}
	delete(ws.all, w.id)
	delete(ws.of, w.Watch)
	w.Leave()
}

// respond sends a response without events.
func (ws *watchStream) respond(revision uint64, r *pb.WatchResponse) error {
	r.Header = ws.s.header(revision)
	return ws.to.Send(r)
}

// noWatch is the watch id in responses that concern no watch, or all of them.
const noWatch = -1

// etcd's reasons for refusing to create a watch, with its texts.
var (
	errEmptyRange  = errors.New("mvcc: watcher range is empty")
	errDuplicateID = errors.New("mvcc: duplicate watch ID provided on the WatchStream")
)

// handle processes one request of the client.
func (ws *watchStream) handle(r *pb.WatchRequest) error {
	switch r := r.RequestUnion.(type) {
	case *pb.WatchRequest_CreateRequest:
		if r.CreateRequest != nil {
			return ws.create(r.CreateRequest)
		}
	case *pb.WatchRequest_CancelRequest:
		if w := ws.all[r.CancelRequest.GetWatchId()]; w != nil {
			ws.remove(w)
			return ws.respond(ws.s.node.Revision(), &pb.WatchResponse{WatchId: w.id, Canceled: true})
		}
	case *pb.WatchRequest_ProgressRequest:
		ws.progressRequested = true
	}
	return nil
}

// create starts a watch, or tells the client why it cannot.
func (ws *watchStream) create(r *pb.WatchCreateRequest) error {
	w, err := ws.join(r)
	switch {
	case errors.Is(err, watch.ErrClosed):
		return err
	case err != nil:
		if errors.As(err, new(*access.DeniedError)) { // the stream goes on
			ws.s.audit(ws.ctx, callerIn(ws.ctx), pb.Watch_Watch_FullMethodName, nil, rpctypes.ErrGRPCPermissionDenied)
		}
		return ws.respond(ws.s.node.Revision(), &pb.WatchResponse{WatchId: noWatch, Created: true, Canceled: true, CancelReason: reasonOf(err)})
	}
	ws.all[w.id], ws.of[w.Watch] = w, w
	ws.starting++
	ws.upTo = 0 // the new watch may not start at that revision
	now := w.At().Revision
	if r.StartRevision > 0 {
		now = ws.s.node.Revision()
	}
	if err := ws.respond(now, &pb.WatchResponse{WatchId: w.id, Created: true}); err != nil {
		return err
	}
	if r.StartRevision > 0 && r.StartRevision < ws.s.compacted() {
		return ws.cancel(w, &fsm.CompactedError{Oldest: ws.s.node.State().Oldest()})
	}
	ws.schedule(0, w.Watch)
	return nil
}

// join starts a watch without responding to the client.
func (ws *watchStream) join(r *pb.WatchCreateRequest) (*watcher, error) {
	if len(r.Key) == 0 {
		r.Key = []byte{0} // the smallest key
	}
	if r.StartRevision < 0 {
		return nil, rpctypes.ErrCompacted
	}
	w := &watcher{
		id: r.WatchId, keys: rangeOf(r.Key, r.RangeEnd), from: uint64(max(r.StartRevision, 1)) - 1,
		previous: r.PrevKv, fragment: r.Fragment, progress: r.ProgressNotify, quiet: true,
		changes: ws.s.changes.of(r),
	}
	if err := mayRead(ws.ctx, w.keys); err != nil {
		return nil, err
	}
	if w.keys.From == w.keys.To {
		return nil, errEmptyRange
	}
	if w.id == 0 {
		for ws.all[ws.nextID] != nil {
			ws.nextID++
		}
		w.id = ws.nextID
		ws.nextID++
	} else if ws.all[w.id] != nil {
		return nil, errDuplicateID
	}
	var after *fsm.Position
	if r.StartRevision > 0 {
		after = &fsm.Position{Revision: max(w.from, 1) - 1}
	}
	var err error
	w.Watch, err = ws.group.Join(w.keys, after)
	return w, err
}

// cancel ends a watch that cannot continue, and tells the client why.
func (ws *watchStream) cancel(w *watcher, why error) error {
	ws.remove(w)
	r := &pb.WatchResponse{WatchId: w.id, Canceled: true}
	switch {
	case errors.As(why, new(*fsm.CompactedError)):
		r.CompactRevision = ws.s.compacted()
	case errors.Is(why, fsm.ErrFutureRevision): // the state went back, which to the client is the same as a compaction
		r.CompactRevision = etcdRevision(ws.s.node.Revision())
	default:
		r.CancelReason = reasonOf(why)
	}
	return ws.respond(ws.s.node.Revision(), r)
}

// reasonOf returns the cancel reason for an error, in the words that etcd's clients know.
func reasonOf(err error) string {
	if errors.Is(err, watch.ErrOverShare) {
		return "too many watches of this client, and the node keeps the rest for others: cancel some, or use another node"
	}
	if errors.Is(err, watch.ErrTooMany) {
		return "too many watches on this node: cancel some, or use another node"
	}
	if slices.Contains([]error{rpctypes.ErrCompacted, errEmptyRange, errDuplicateID}, err) {
		return err.Error()
	}
	return asStatus(err).Error()
}

// sendRequestedProgress answers a progress request once all watches are at the same revision.
// That revision must not be ahead of an undelivered change or behind a delivered one, so no
// watch reads past it until all have reached it.
func (ws *watchStream) sendRequestedProgress() error {
	if !ws.progressRequested || ws.starting > 0 {
		return nil
	}
	if ws.upTo == 0 {
		due, at := ws.group.CatchUp()
		ws.schedule(at, due...)
		ws.upTo = at
	}
	if len(ws.behind) > 0 {
		return nil
	}
	at := ws.upTo
	ws.progressRequested, ws.upTo = false, 0
	if len(ws.all) == 0 {
		return nil
	}
	for _, w := range ws.all {
		if w.from > at { // after a reconnect, the watch would resume from too early a revision
			return nil
		}
	}
	return ws.respond(at, &pb.WatchResponse{WatchId: noWatch})
}

// notifyIdle sends progress notifications to the watches that asked for them and have been
// idle since the last tick.
func (ws *watchStream) notifyIdle() error {
	if ws.upTo > 0 {
		return nil // they get a progress response soon
	}
	due, at := ws.group.CatchUp()
	ws.schedule(at, due...)
	for _, w := range ws.all {
		if !w.progress {
			continue
		}
		if w.quiet && !w.busy && w.from <= at {
			if err := ws.sendProgress(w, at); err != nil {
				return err
			}
		}
		w.quiet = true
	}
	return nil
}

func (ws *watchStream) sendProgress(w *watcher, at uint64) error {
	why, err := ws.authorize(w)
	switch {
	case err != nil:
		return err
	case why != nil:
		return ws.cancel(w, why)
	}
	return ws.respond(at, &pb.WatchResponse{WatchId: w.id})
}
