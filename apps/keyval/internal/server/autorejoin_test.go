package server

import (
	"errors"
	"fmt"
	"io/fs"
	"strings"
	"syscall"
	"testing"

	"github.com/forkbikash/keyval/apps/keyval/internal/disk/datadir"
	"github.com/forkbikash/keyval/core/fsm"
	"github.com/forkbikash/keyval/core/node"
	"github.com/forkbikash/keyval/storage/guard"
)

func TestProvesDamage(t *testing.T) {
	failed := func(errno syscall.Errno) error { return &fs.PathError{Op: "read", Path: "state.bin", Err: errno} }
	for _, c := range []struct {
		name string
		err  error
		want bool
	}{
		{"no error", nil, false},
		{"other error", errors.New("the log is damaged"), false},
		{"log", fmt.Errorf("open: %w", guard.ErrDamaged), true},
		{"missing file", errors.Join(node.ErrDamaged, failed(syscall.ENOENT)), true},
		{"failed read", fmt.Errorf("%w: %w", guard.ErrDamaged, failed(syscall.EIO)), false},
		{"no permission for the second file", errors.Join(node.ErrDamaged, failed(syscall.ENOENT), failed(syscall.EACCES)), false},
		{"newer snapshot", errors.Join(fsm.ErrSnapshot, fsm.ErrSnapshotVersion), false},
		{"newer marker", datadir.ErrNewerFormat, false},
	} {
		if got := provesDamage(c.err); got != c.want {
			t.Errorf("%s: got %t, want %t", c.name, got, c.want)
		}
	}
}

type advisedError struct{ error }

func (e advisedError) Unwrap() error { return e.error }
func (advisedError) Remedy() string  { return "repair it" }

func TestRejoinIsAdvisedUnlessThereIsARemedy(t *testing.T) {
	c := Config{Dir: "data"}
	for _, tt := range []struct {
		err     error
		advises bool
	}{
		{guard.ErrDamaged, true}, // as a log store returns it
		{fmt.Errorf("/srv/keyval rejoin: %w", fsm.ErrSnapshot), true},
		{fmt.Errorf("open: %w", advisedError{guard.ErrDamaged}), false},
		{node.ErrDamaged, false},
		{datadir.ErrDamagedMarker, false},
	} {
		if got := c.adviseRejoin(tt.err); strings.Contains(got.Error(), "keyval rejoin data") != tt.advises {
			t.Errorf("got %q, want advice: %t", got, tt.advises)
		}
	}
}
