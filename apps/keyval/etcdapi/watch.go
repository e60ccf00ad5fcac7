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
