// Package etcdcheck holds the report of keyval etcd check, and what that command learns about etcd's
// files without reading them. Package server fills the report, with the code of the conversion.
package etcdcheck

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"text/tabwriter"

	"github.com/forkbikash/keyval/apps/keyval/internal/base/cmdline"
)

// A Report says whether a move from etcd will work.
type Report struct {
	Source  string // what was read
	Members []Member
	Facts   [][2]string // names and values

	Differences []string // in the behavior after the move
	Unchecked   []string
	Problems    []string // why the move will not work
	Failure     error    // why the check could not tell

	mu sync.Mutex // for loggers
}

// A Member is a member of etcd.
type Member struct {
	Name, PeerURL string
	Learner       bool
	Term, Index   uint64 // of its newest entry; 0 if unknown
	Note          string
}

// OK reports whether the move will work, as far as it was checked.
func (r *Report) OK() bool { return len(r.Problems) == 0 && r.Failure == nil }

// Text returns the report for a terminal.
func (r *Report) Text() string {
	var b strings.Builder
	if r.Source != "" {
		b.WriteString(r.Source + "\n\n")
	}
	table := func(rows []string) {
		var aligned strings.Builder
		w := tabwriter.NewWriter(&aligned, 0, 0, 2, ' ', 0)
		_, _ = fmt.Fprintln(w, strings.Join(rows, "\n")) // a builder does not fail
		_ = w.Flush()
		for line := range strings.Lines(aligned.String()) {
			b.WriteString(strings.TrimSpace(line) + "\n")
		}
		b.WriteString("\n")
	}
	if len(r.Members) > 0 {
		rows := []string{"MEMBER\tPEER URL\tROLE\tTERM\tENTRY\t"}
		for _, m := range r.Members {
			rows = append(rows, m.row())
		}
		table(rows)
	}
	if len(r.Facts) > 0 {
		var rows []string
		for _, f := range r.Facts {
			rows = append(rows, f[0]+":\t"+f[1])
		}
		table(rows)
	}
	list := func(title string, items ...string) {
		if len(items) > 0 {
			b.WriteString(title + ":\n- " + strings.Join(items, "\n- ") + "\n\n")
		}
	}
	list("What will differ", r.Differences...)
	if r.Failure != nil {
		list("Not checked", append(r.Unchecked, r.Failure.Error())...)
	} else {
		list("Not checked", r.Unchecked...)
	}
	list("Problems", r.Problems...)
	switch {
	case len(r.Problems) > 0:
		return b.String() + "The move will not work until these problems are solved.\n"
	case r.Failure != nil:
		return b.String() + "It is unknown whether the move will work.\n"
	case len(r.Unchecked) > 0:
		return b.String() + "The move will work, as far as it was checked.\n"
	}
	return b.String() + "The move will work.\n"
}

func (m Member) row() string {
	name, role, position := "-", "voter", "-\t-"
	if m.Name != "" {
		name = m.Name
	}
	if m.Learner {
		role = "learner"
	}
	if m.Index > 0 {
		position = fmt.Sprintf("%d\t%d", m.Term, m.Index)
	}
	return strings.Join([]string{name, m.PeerURL, role, position, m.Note}, "\t")
}

// Err returns the error with which the command ends after it has printed the report.
func (r *Report) Err() error {
	if r.OK() {
		return nil
	}
	return cmdline.ExitError{Code: cmdline.ExitFailure}
}

// Logger returns a logger that lists what a node would log, from a level on, as differences.
func (r *Report) Logger(level slog.Level) *slog.Logger { return slog.New(&recorder{r, level}) }

type recorder struct {
	to    *Report
	level slog.Level
}

func (h *recorder) Enabled(_ context.Context, level slog.Level) bool { return level >= h.level }
func (h *recorder) WithAttrs([]slog.Attr) slog.Handler               { return h }
func (h *recorder) WithGroup(string) slog.Handler                    { return h }

func (h *recorder) Handle(_ context.Context, r slog.Record) error {
	var details []string
	r.Attrs(func(a slog.Attr) bool {
		if list, ok := a.Value.Any().([]string); ok {
			details = append(details, list...)
		} else {
			details = append(details, a.String())
		}
		return true
	})
	if len(details) > 0 {
		r.Message += " (" + strings.Join(details, ", ") + ")"
	}
	h.to.mu.Lock()
	defer h.to.mu.Unlock()
	h.to.Differences = append(h.to.Differences, r.Message)
	return nil
}
