package httpapi

import (
	"context"
	"errors"
	"net/http"

	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/core/fsm"
	"github.com/forkbikash/keyval/core/watch"
)

// pollBytes is about how much a long poll answers at most.
const pollBytes = 1 << 20

// poll answers a long poll.
type poll struct {
	watch  *watch.Watch
	answer api.Events
}

func (h *Handler) poll(w *answer, r *http.Request, watched *watch.Watch, q watchRequest) error {
	allowTime(w, q.wait)
	p := &poll{watch: watched, answer: api.Events{Events: []api.Event{}}}
	p.reach(watched.At())
	ctx, cancel := w.within(r, q.wait+answerMargin)
	defer cancel()
	ctx, revoke := context.WithCancelCause(ctx)
	defer revoke(nil)
	defer h.admitted(w, r).guard(mayWatch(q.keys), revoke)()
	err := watched.Follow(ctx, p, q.wait)
	if lost := lostAccess(ctx); lost != nil {
		return h.watchFailure(lost)
	}
	if err != nil && !errors.Is(err, watch.ErrClosed) { // then it goes on elsewhere
		return h.watchFailure(err)
	}
	if err := h.mayReadAll(w, r, q.keys.From, q.keys.To); err != nil { // which may have changed
		return err
	}
	w.Header()[headerRevision] = []string{formatPosition(fsm.Position{Revision: p.answer.Revision})}
	return h.sendJSON(w, http.StatusOK, typeJSON, p.answer)
}

func (p *poll) reach(at fsm.Position) {
	p.answer.Revision, p.answer.Next = at.Revision, formatPosition(at)
}

// Changes implements [watch.Delivery].
func (p *poll) Changes(after fsm.Position) (fsm.Position, bool, error) {
	size := 0
	at, err := p.watch.Read(after, func(e fsm.Event) (enough bool) {
		p.answer.Events = append(p.answer.Events, wireEvent(e))
		size += len(e.Key) + len(e.Value)
		return size > pollBytes
	})
	if err != nil {
		return at, false, err
	}
	p.reach(at)
	return at, len(p.answer.Events) == 0, nil
}

// Quiet implements [watch.Delivery].
func (p *poll) Quiet(revision uint64) (bool, error) {
	p.reach(fsm.Position{Revision: revision})
	return false, nil
}
