// Package hooks lets keyvalmetrics and keyvaltest reach into an embedded node, without adding to its API.
package hooks

import (
	"context"
	"errors"
	"log/slog"
	"reflect"
	"sync/atomic"

	"github.com/forkbikash/keyval/apps/keyval/internal/base/cable"
	"github.com/forkbikash/keyval/apps/keyval/internal/server"
)

// Metrics is implemented by embedding a [Slot].
type Metrics interface{ metricsSlot() *Slot }

// NewAddon is the type of [server.Config.Addon].
type NewAddon func(c server.Config, log *slog.Logger, onClose func(func() error)) server.Addon

// A Slot gives its addon to one node at a time.
type Slot struct {
	newAddon NewAddon
	stopped  func()
	taken    atomic.Bool
}

// NewSlot returns a Slot that calls stopped when its node has stopped. After a hung disk, the addon's own
// cleanups do not run.
func NewSlot(newAddon NewAddon, stopped func()) *Slot {
	return &Slot{newAddon: newAddon, stopped: stopped}
}

func (s *Slot) metricsSlot() *Slot { return s }

// Take sets the addon of c to that of m, which may be nil. Call release once the node has stopped.
func Take(m Metrics, c *server.Config) (release func(), _ error) {
	if m == nil {
		return func() {}, nil
	}
	if v := reflect.ValueOf(m); v.Kind() == reflect.Pointer && v.IsNil() || m.metricsSlot() == nil {
		return nil, errors.New("the collector in Metrics is not from keyvalmetrics.New: create it with that, or leave Metrics nil")
	}
	s := m.metricsSlot()
	if s.taken.Swap(true) {
		return nil, errors.New("the collector in Metrics belongs to another running node: give each node its own, from keyvalmetrics.New")
	}
	c.Addon = s.newAddon
	return func() {
		s.stopped()
		s.taken.Store(false)
	}, nil
}

type cableKey struct{}

// WithCable returns a context for embedded.Start that makes c carry the node's connections.
func WithCable(ctx context.Context, c *cable.Cable) context.Context {
	return context.WithValue(ctx, cableKey{}, c)
}

// Cable returns the argument of [WithCable], or nil.
func Cable(ctx context.Context) *cable.Cable {
	c, _ := ctx.Value(cableKey{}).(*cable.Cable)
	return c
}
