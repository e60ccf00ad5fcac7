package httpapi

import (
	"errors"
	"net/http"

	"github.com/forkbikash/keyval/core/access"
	"github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/credentials"
)

// sender is who sends a request, by the rules of a moment. It never changes.
type sender struct {
	rules *access.Rules
	peer  bool             // a node sends it, for itself or for another
	user  *access.User     // nil for a stranger, and for a node that asks for itself
	node  bool             // which one does
	token *commandpb.Token // that proves who the user is; nil if something else does
}

// who is the user, if there is one.
func (s *sender) who() (*access.User, error) {
	if s.user == nil {
		return nil, unauthorized("authentication required")
	}
	return s.user, nil
}

// senderOf finds who sends r, by the rules of the moment.
func (h *Handler) senderOf(w *answer, r *http.Request) (s *sender, err error) {
	if w.sender != nil && w.sender.rules == h.rules() {
		return w.sender, nil
	}
	if result, is := w.ResponseWriter.(*recorder); is && result.from != nil {
		s, err = result.from.senderOf(r)
	} else {
		s, err = h.identify(r.Context(), h.evidenceOf(r))
	}
	if err != nil {
		return nil, err
	}
	w.sender = s
	return s, nil
}

// userOf is the user who sends r: [access.Everybody] while nothing is enforced.
func (h *Handler) userOf(w *answer, r *http.Request) (*access.User, error) {
	if !h.rules().Enforced() {
		return access.Everybody, nil
	}
	s, err := h.senderOf(w, r)
	if err != nil {
		return nil, err
	}
	return s.who()
}

// allow asks may whether the sender of r is allowed something. While nothing is enforced,
// everybody is. This node may be behind, and not know yet of a user, a token or a right: before
// it refuses, it makes sure.
func (h *Handler) allow(w *answer, r *http.Request, may func(*sender) error) error {
	judged := h.rules().Changes()
	err := h.ask(w, r, may)
	if err == nil {
		return nil
	}
	if mayBeNew(err) && h.learnRights(r.Context(), judged) {
		return h.ask(w, r, may)
	}
	return err
}

// mayBeNew says whether a refusal is for something that the cluster may know already, and this node
// not yet.
func mayBeNew(err error) bool {
	return errors.Is(err, credentials.ErrWrong) || errors.Is(err, access.ErrUserGone) || errors.As(err, new(*access.DeniedError))
}

func (h *Handler) ask(w *answer, r *http.Request, may func(*sender) error) error {
	if !h.rules().Enforced() {
		return nil
	}
	s, err := h.senderOf(w, r)
	if err != nil {
		return err
	}
	return may(s)
}

// recheck applies the rule of the route again, after the request has waited: for its body, or
// for this node to catch up.
func (h *Handler) recheck(w *answer, r *http.Request) error {
	if w.rule == anybody {
		return nil
	}
	if w.sender != nil && w.sender.peer && !w.isResult() {
		w.sender = nil // the rules do not tell whether its certificate is still accepted
	}
	return h.allow(w, r, w.rule.check)
}

// mayRead refuses who may not read a key. Behind a barrier, it goes by rules that are as new as
// what is read.
func (h *Handler) mayRead(w *answer, r *http.Request, key string) error {
	return h.allow(w, r, func(s *sender) error {
		u, err := s.who()
		if err != nil {
			return err
		}
		return u.CheckRead([]byte(key))
	})
}

// mayReadAll is mayRead for all keys from one to below another.
func (h *Handler) mayReadAll(w *answer, r *http.Request, from, to string) error {
	return h.allow(w, r, func(s *sender) error { return s.checkReadAll(from, to) })
}

func (s *sender) checkReadAll(from, to string) error {
	u, err := s.who()
	if err != nil {
		return err
	}
	if to == from+"\x00" {
		return u.CheckRead([]byte(from))
	}
	return u.CheckReadAll([]byte(from), []byte(to))
}
