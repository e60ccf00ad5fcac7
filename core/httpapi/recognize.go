package httpapi

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"sync"
	"time"

	"github.com/forkbikash/keyval/core/access"
)

const (
	// recognizedFor is how long a token may have ended, or a login, before that is noticed.
	recognizedFor = time.Second
	maxRecognized = 10_000
)

// recognized are senders who were found by the rules of the moment. To check a
// token takes microseconds, and most requests show what others did a moment before.
type recognized struct {
	key [sha256.Size]byte // so that what is remembered reveals no token

	mu sync.RWMutex
	by map[[sha256.Size]byte]*sender // nil while nobody is remembered
}

func newRecognized() *recognized {
	k := &recognized{}
	_, _ = rand.Read(k.key[:]) // which never fails
	return k
}

// sum stands for the secret in e.
func (k *recognized) sum(e *evidence) [sha256.Size]byte {
	var space [256]byte
	b := append(space[:0], k.key[:]...)
	b = append(append(b, e.authorization...), 0)
	return sha256.Sum256(append(b, e.cookie...))
}

func (k *recognized) find(sum [sha256.Size]byte, now *access.Rules) *sender {
	k.mu.RLock()
	defer k.mu.RUnlock()
	if s := k.by[sum]; s != nil && s.rules == now {
		return s
	}
	return nil
}

func (k *recognized) add(sum [sha256.Size]byte, s *sender) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.by == nil {
		k.by = map[[sha256.Size]byte]*sender{}
		time.AfterFunc(recognizedFor, k.forget)
	}
	if len(k.by) < maxRecognized {
		k.by[sum] = s
	}
}

func (k *recognized) forget() {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.by = nil
}

// recognize finds who shows a secret.
func (h *Handler) recognize(ctx context.Context, e *evidence) (*sender, error) {
	sum, rules := h.recognized.sum(e), h.rules()
	if s := h.recognized.find(sum, rules); s != nil {
		return s, nil
	}
	s := &sender{rules: rules}
	var err error
	if e.authorization != "" {
		err = h.authorize(ctx, s, e)
	} else {
		err = h.checkToken(s, e.cookie)
	}
	if err != nil {
		return nil, err
	}
	if s.token != nil { // a cached password would let guesses bypass the rate limit
		h.recognized.add(sum, s)
	}
	return s, nil
}
