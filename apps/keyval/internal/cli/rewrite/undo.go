package rewrite

// This file tells whether the history keeps a change, so that a command promises no undo that would fail.

import (
	"context"
	"fmt"

	"github.com/forkbikash/keyval/apps/keyval/internal/cli/session"
	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/core/fsm"
	"github.com/forkbikash/keyval/storage/bytesize"
)

// Limits are a cluster's limits on its history.
type Limits struct {
	HistoryBytes, HistoryRevisions, JournalBytes uint64
}

// ReadLimits returns the limits in effect.
func ReadLimits(ctx context.Context, s *session.Session) (Limits, error) {
	settings, err := s.Settings(ctx)
	if err != nil {
		return Limits{}, err
	}
	return LimitsOf(session.SettingValues(settings), s.AnyStatus(ctx)), nil
}

// LimitsOf returns the limits that follow from a cluster's settings and the status of a node.
func LimitsOf(settings map[string]uint64, status api.Status) Limits {
	l := Limits{settings["history_bytes"], settings["history_revisions"], settings["journal_bytes"]}
	if u := status.Usage; u != nil && u.HistoryHeld {
		l.HistoryBytes = u.HistoryLimitBytes
	}
	return l
}

// SizeOf measures writes. note is the result of [session.Session.NoteBytes].
func SizeOf(writes []Change, note int) fsm.ChangeSize {
	size := fsm.ChangeSize{Note: note}
	for _, w := range writes {
		Add(&size, w.Now, w.Want)
	}
	return size
}

// Add counts a change in size. Either version may be nil.
func Add(size *fsm.ChangeSize, before, after *api.KeyValue) {
	size.Keys++
	if before != nil {
		size.Before += versionBytes(before)
	}
	if after != nil {
		size.After += versionBytes(after)
	}
}

// versionBytes leaves room for the revisions.
func versionBytes(kv *api.KeyValue) uint64 { return uint64(16 + len(kv.Key) + len(kv.Value)) }

// An Undo says how long a change can be reverted. With neither field, the journal keeps it.
type Undo struct {
	Lost  string // the warning that it cannot be reverted
	Brief string // the warning that only the recent history is sure to keep it
}

// UndoOf compares a change, which takes some revisions, with the limits. A trial afterwards would pass falsely, because the history always
// keeps the newest revision.
func (l Limits) UndoOf(size fsm.ChangeSize, revisions uint64) Undo {
	needed := size.HistoryBytes()
	switch {
	case size.FitsJournal(l.JournalBytes):
		return Undo{}
	case size.Keys > fsm.MaxRevertKeys:
		return Undo{Lost: fmt.Sprintf("this cannot be undone: one revert covers at most %s", session.KeyCount(fsm.MaxRevertKeys))}
	case revisions >= l.HistoryRevisions:
		return Undo{Lost: fmt.Sprintf("this cannot be undone: the history keeps too few revisions (the setting history_revisions is %d)", l.HistoryRevisions)}
	case needed > l.HistoryBytes:
		return Undo{Lost: fmt.Sprintf("this cannot be undone: the old versions exceed the %s that the history keeps (the setting history_bytes)", bytesize.Format(int64(l.HistoryBytes)))}
	}
	return Undo{Brief: fmt.Sprintf("the undo may last only as long as the recent history: for %d more revisions, or until %s more has been replaced",
		l.HistoryRevisions-revisions, bytesize.Format(int64(l.HistoryBytes-needed)))}
}

// Intro returns the words before the command that undoes the change.
func (u Undo) Intro() string {
	if u.Brief != "" {
		return "to undo this, soon run"
	}
	return "to undo this, run"
}

// Warn prints the warning, if there is one.
func (u Undo) Warn(s *session.Session) {
	if text := u.Lost + u.Brief; text != "" {
		s.Note("warning: %s", text)
	}
}
