package pebblestore

import (
	"errors"
	"fmt"
	"io/fs"
	"strings"

	"github.com/cockroachdb/pebble/v2"

	"github.com/forkbikash/keyval/storage/internal/damage"
)

// markDamage marks err if pebble has found corruption.
func markDamage(err error) error {
	if pebble.IsCorruptionError(err) {
		return damage.Mark(err)
	}
	return err
}

// markOpenDamage also marks the errors of pebble.Open for a file that is missing or has the wrong size.
// pebble has no sentinel for the latter.
func markOpenDamage(err error) error {
	if errors.Is(err, fs.ErrNotExist) || strings.Contains(err.Error(), "object size mismatch") {
		return damage.Mark(err)
	}
	return markDamage(err)
}

// enterWrite enters the gate, unless background work has met corruption. Compactions would keep failing,
// until pebble blocked all writes.
func (s *Store) enterWrite() error {
	if err := s.tree.damaged.Load(); err != nil {
		return damage.Mark(fmt.Errorf("pebble log store in %s is damaged: %w", s.tree.dir, *err))
	}
	return s.gate.EnterWrite()
}
