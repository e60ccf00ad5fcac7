package offline

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/apps/keyval/internal/base/cmdline"
	"github.com/forkbikash/keyval/apps/keyval/internal/disk/datadir"
	"github.com/forkbikash/keyval/apps/keyval/internal/disk/snapshots"
	"github.com/forkbikash/keyval/apps/keyval/plugs"
	"github.com/forkbikash/keyval/core/command"
	"github.com/forkbikash/keyval/core/fsm"
	"github.com/forkbikash/keyval/core/node"
	"github.com/forkbikash/keyval/logstore"
	"github.com/forkbikash/keyval/storage/guard"
	"github.com/forkbikash/keyval/storage/memstore"
)

// readUpToDamage is like readForBackup, but also reads a damaged directory: its newest intact snapshot, and
// the entries after it up to the first that is not intact. It then describes the damage.
func (p program) readUpToDamage(dir *datadir.Dir, given plugs.Choice, until uint64) (stored *node.StoredState, damage string, err error) {
	err = catchPanic(func() (err error) {
		if dir.Marker().NodeID == "" {
			return errors.New("the marker is damaged or missing")
		}
		stored, err = p.readForBackup(dir, given, until)
		return err
	})
	if err == nil || !mayBeDamage(err) {
		return stored, "", err
	}
	damage = withoutRemedy(err)
	p.damaged = true
	err = catchPanic(func() error {
		last, err := p.lastIntact(dir, given)
		if err == nil && last == 0 {
			err = fmt.Errorf("no snapshot or log entry from before the damage can be read: %s", damage)
		}
		if err == nil {
			stored, err = p.readForBackup(dir, given, min(until, last))
		}
		return err
	})
	return stored, damage, err
}

// mayBeDamage reports false for an error that the user can correct, and then get all of the data.
func mayBeDamage(err error) bool {
	is := func(target error) bool { return errors.Is(err, target) }
	return !errors.As(err, new(cmdline.ExitError)) && !errors.As(err, new(*node.RestoreTooLargeError)) && !errors.Is(err, errNoSuchStore) &&
		!slices.ContainsFunc([]error{fs.ErrPermission, guard.ErrInterrupted, command.ErrUnknownVersion, fsm.ErrSnapshotVersion}, is)
}

// lastIntact returns the index up to which the snapshots and the log can be read without a gap.
func (p program) lastIntact(dir *datadir.Dir, given plugs.Choice) (last uint64, err error) {
	all, err := snapshots.Read(dir.SnapshotBase())
	if err != nil {
		return 0, err
	}
	store := p.openDamagedLog(dir, given)
	defer func() { err = errors.Join(err, store.Close()) }()
	for last = all.NewestGood(); ; last++ {
		err := catchPanic(func() error {
			var e raft.Log
			if err := store.GetLog(last+1, &e); err != nil {
				return err
			}
			_, err := viewEntry(&e)
			return err
		})
		if err != nil && mayBeDamage(err) {
			return last, nil
		}
		if err != nil {
			return 0, err
		}
	}
}

// openDamagedLog opens what is left of a log, or returns an empty one. Without a marker it tries each log
// store. It verifies checksums unless the guard's own file is damaged.
func (p program) openDamagedLog(dir *datadir.Dir, given plugs.Choice) logstore.Store {
	names := slices.Sorted(maps.Keys(p.durable()))
	if name := cmp.Or(dir.Marker().LogStore, given.Name); slices.Contains(names, name) {
		names = []string{name}
	}
	o := logstore.Options{Arg: given.Arg, ReadOnly: true, Logger: slog.New(slog.DiscardHandler)}
	for _, name := range names {
		raw := p.durable()[name]
		for _, open := range []logstore.Opener{guard.Opener(raw, guard.Options{Salvage: true}), raw} {
			var store logstore.Store
			err := catchPanic(func() (err error) {
				if store, err = open(dir.LogDir(), o); err != nil {
					return err
				}
				if last, err := store.LastIndex(); err != nil || last == 0 {
					return errors.Join(raft.ErrLogNotFound, store.Close())
				}
				return nil
			})
			if err == nil {
				return store
			}
		}
	}
	return memstore.New()
}
