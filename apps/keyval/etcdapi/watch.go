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

// watchStream is the watches that a client has on one stream. One goroutine serves them all, so that
// the responses are in order. It reads what has changed when the client can take it: nothing is
// queued for a slow one.
type watchStream struct {
	s      *Server
	ctx    context.Context
	to     pb.Watch_WatchServer
	group  *watch.Group
	all    map[int64]*watcher // by their ids
	of     map[*watch.Watch]*watcher
	nextID int64 // that may be free

	behind   []*watcher // have something to read; the one that had its turn last comes last
	starting int        // how many of them have not caught up yet since they began

	user        atomic.Pointer[access.User] // as of the last change of the rules
	userChanged chan struct{}               // has one when the watches are to be checked again

	asked bool   // for the progress of all
	upTo  uint64 // the revision that they are brought to before it is told; 0 while it is not
}

// watcher is a watch of a client's.
type watcher struct {
	*watch.Watch
	id       int64
	keys     fsm.Range
	from     uint64 // the first revision that it is told of
	changes  *watch.Chunks
	previous bool // versions are shown
	fragment bool // responses that are too long come in parts
	progress bool // is told when nothing happens
	quiet    bool // nothing has happened since it was
	busy     bool // is among those that are behind
	live     bool // has caught up since it began
}

// Watch implements pb.WatchServer.
func (s *Server) Watch(to pb.Watch_WatchServer) error {
	if err := s.awaitCaughtUp(to.Context()); err != nil {
		return err
	}
	ws := &watchStream{
		s: s, ctx: to.Context(), to: to, group: s.HTTP.Watches().NewGroup(),
		all: map[int64]*watcher{}, of: map[*watch.Watch]*watcher{}, userChanged: make(chan struct{}, 1),
	}
	defer ws.leave()
	defer callerIn(ws.ctx).Guard(ws.noteUser, func(error) {})() // the guard of the call ends the stream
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
	for s.barrier(ctx, true) != nil {
		select {
		case <-time.After(electionPause):
		case <-ctx.Done():
			return outOfTime(ctx)
		}
	}
	return nil
}

// receive hands on what the client asks for. One that asks for nothing more still watches.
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

// always is ready.
var always = func() <-chan struct{} {
	c := make(chan struct{})
	close(c)
	return c
}()

func (ws *watchStream) serve(requests <-chan *pb.WatchRequest, failed <-chan error) error {
	// Not all streams tell at the same time, though many may have begun together.
	tick := time.NewTicker(ws.s.Progress + rand.N(ws.s.Progress/10+1))
	defer tick.Stop()
	for {
		if err := ws.tellAll(); err != nil {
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
			err = ws.take(r)
		case <-turn:
			ws.goOn(0, ws.group.Due()...)
		case <-more:
			err = ws.deliver()
		case <-tick.C:
			err = ws.tellQuiet()
		case <-ws.userChanged:
			err = ws.cancelDenied()
		case err = <-failed:
		case <-ws.ctx.Done():
			err = context.Cause(ws.ctx)
		case <-ws.s.HTTP.Watches().Ended():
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

// cancelDenied cancels the watches of keys that the user may no longer read. The others go on.
func (ws *watchStream) cancelDenied() error {
	for _, w := range ws.all {
		why, err := ws.mayGoOn(w)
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

// goOn has watches read on, or wait if there is nothing more for them up to a revision.
func (ws *watchStream) goOn(upTo uint64, all ...*watch.Watch) {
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

// forget ends a watch.
func (ws *watchStream) forget(w *watcher) {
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

// respond sends what has no changes in it.
func (ws *watchStream) respond(revision uint64, r *pb.WatchResponse) error {
	r.Header = ws.s.header(revision)
	return ws.to.Send(r)
}

// noWatch is the id in responses that are about none of the watches, or about all.
const noWatch = -1

// Reasons for which etcd begins no watch, in its words.
var (
	errEmptyRange  = errors.New("mvcc: watcher range is empty")
	errDuplicateID = errors.New("mvcc: duplicate watch ID provided on the WatchStream")
)

// take does what a client asks for.
func (ws *watchStream) take(r *pb.WatchRequest) error {
	switch r := r.RequestUnion.(type) {
	case *pb.WatchRequest_CreateRequest:
		if r.CreateRequest != nil {
			return ws.create(r.CreateRequest)
		}
	case *pb.WatchRequest_CancelRequest:
		if w := ws.all[r.CancelRequest.GetWatchId()]; w != nil {
			ws.forget(w)
			return ws.respond(ws.s.node.Revision(), &pb.WatchResponse{WatchId: w.id, Canceled: true})
		}
	case *pb.WatchRequest_ProgressRequest:
		ws.asked = true
	}
	return nil
}

// create begins a watch, or says why not.
func (ws *watchStream) create(r *pb.WatchCreateRequest) error {
	w, err := ws.join(r)
	switch {
	case errors.Is(err, watch.ErrClosed):
		return err
	case err != nil:
		return ws.respond(ws.s.node.Revision(), &pb.WatchResponse{WatchId: noWatch, Created: true, Canceled: true, CancelReason: reasonOf(err)})
	}
	ws.all[w.id], ws.of[w.Watch] = w, w
	ws.starting++
	ws.upTo = 0 // it may begin behind it
	now := w.At().Revision
	if r.StartRevision > 0 {
		now = ws.s.node.Revision()
	}
	if err := ws.respond(now, &pb.WatchResponse{WatchId: w.id, Created: true}); err != nil {
		return err
	}
	if r.StartRevision > 0 && r.StartRevision < ws.s.compacted() {
		return ws.cancel(w, &fsm.CompactedError{Oldest: ws.s.node.Oldest()})
	}
	ws.goOn(0, w.Watch)
	return nil
}

// join begins a watch without telling.
func (ws *watchStream) join(r *pb.WatchCreateRequest) (*watcher, error) {
	if len(r.Key) == 0 {
		r.Key = []byte{0} // the least there is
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

// cancel ends a watch that cannot go on.
func (ws *watchStream) cancel(w *watcher, why error) error {
	ws.forget(w)
	r := &pb.WatchResponse{WatchId: w.id, Canceled: true}
	switch {
	case errors.As(why, new(*fsm.CompactedError)):
		r.CompactRevision = ws.s.compacted()
	case errors.Is(why, fsm.ErrFutureRevision): // the state went back: as much is lost to the client
		r.CompactRevision = shown(ws.s.node.Revision())
	default:
		r.CancelReason = reasonOf(why)
	}
	return ws.respond(ws.s.node.Revision(), r)
}

// reasonOf is why a watch is canceled, in the words that etcd's clients know.
func reasonOf(err error) string {
	if errors.Is(err, watch.ErrTooMany) {
		return "this node serves as many watches as it can: end some, or ask another node"
	}
	if slices.Contains([]error{rpctypes.ErrCompacted, errEmptyRange, errDuplicateID}, err) {
		return err.Error()
	}
	return asStatus(err).Error()
}

// tellAll answers a client that asked how far its watches are, once all of them are at the same
// revision. It must not be ahead of a change that one has yet to be told of, nor behind one that was
// told: so nobody is told more until they are.
func (ws *watchStream) tellAll() error {
	if !ws.asked || ws.starting > 0 {
		return nil
	}
	if ws.upTo == 0 {
		due, at := ws.group.CatchUp()
		ws.goOn(at, due...)
		ws.upTo = at
	}
	if len(ws.behind) > 0 {
		return nil
	}
	at := ws.upTo
	ws.asked, ws.upTo = false, 0
	if len(ws.all) == 0 {
		return nil
	}
	for _, w := range ws.all {
		if w.from > at { // it would go on from there if it had to begin again
			return nil
		}
	}
	return ws.respond(at, &pb.WatchResponse{WatchId: noWatch})
}

// tellQuiet tells the watches that asked for it how far they are, if nothing has happened since the
// last time.
func (ws *watchStream) tellQuiet() error {
	if ws.upTo > 0 {
		return nil // they are told soon
	}
	due, at := ws.group.CatchUp()
	ws.goOn(at, due...)
	for _, w := range ws.all {
		if !w.progress {
			continue
		}
		if w.quiet && !w.busy && w.from <= at {
			if err := ws.tell(w, at); err != nil {
				return err
			}
		}
		w.quiet = true
	}
	return nil
}

func (ws *watchStream) tell(w *watcher, at uint64) error {
	why, err := ws.mayGoOn(w)
	switch {
	case err != nil:
		return err
	case why != nil:
		return ws.cancel(w, why)
	}
	return ws.respond(at, &pb.WatchResponse{WatchId: w.id})
}
