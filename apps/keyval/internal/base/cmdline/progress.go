package cmdline

import (
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/mattn/go-isatty"
)

// Progress draws a progress bar on a terminal, in a single line that it erases at the end. It
// prints nothing if the output is not a terminal.
type Progress struct {
	to    io.Writer // nil if the output is not a terminal
	what  string
	total uint64
	unit  string // the unit of total
	shown int    // percent; -1 before the first update
}

const barWidth = 30

// NewProgress returns a progress bar for total units of work. unit is a plural noun, such as
// "keys".
func NewProgress(stderr io.Writer, what string, total uint64, unit string) *Progress {
	show := &Progress{what: what, total: total, unit: unit, shown: -1}
	if IsTerminal(stderr) {
		show.to = stderr
	}
	return show
}

// IsTerminal reports whether to is a terminal.
func IsTerminal(to any) bool {
	f, ok := to.(*os.File)
	return ok && isatty.IsTerminal(f.Fd())
}

// Update shows that done units are complete.
func (p *Progress) Update(done uint64) {
	if p.to == nil || p.total == 0 {
		return
	}
	percent := int(float64(done) / float64(p.total) * 100)
	if percent == p.shown {
		return
	}
	p.shown = percent
	full := percent * barWidth / 100
	_, _ = fmt.Fprintf(p.to, "\r%-9s [%s%s] %3d %% of %d %s", p.what,
		strings.Repeat("=", full), strings.Repeat(" ", barWidth-full), percent, p.total, p.unit)
}

// End erases the line, so that later output starts in the first column.
func (p *Progress) End() {
	if p.to != nil && p.shown >= 0 {
		_, _ = fmt.Fprint(p.to, "\r\x1b[K")
	}
}

// Counter shows progress on a terminal when the total is unknown. It counts the bytes written to
// it.
type Counter struct {
	show *Progress
	what string
	done uint64
}

// NewCounter returns a Counter with the label what.
func NewCounter(stderr io.Writer, what string) *Counter {
	return &Counter{show: NewProgress(stderr, what, 0, ""), what: what}
}

// counterStep is the number of bytes between updates.
const counterStep = 1 << 20

// Write implements [io.Writer]. It never fails.
func (c *Counter) Write(b []byte) (int, error) {
	before := c.done / counterStep
	if c.done += uint64(len(b)); c.show.to != nil && c.done/counterStep != before {
		c.show.shown = 0
		_, _ = fmt.Fprintf(c.show.to, "\r%s %d MiB", c.what, c.done>>20)
	}
	return len(b), nil
}

// End erases the line.
func (c *Counter) End() { c.show.End() }
