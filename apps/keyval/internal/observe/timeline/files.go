package timeline

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"

	"github.com/forkbikash/keyval/apps/keyval/internal/disk/files"
	"github.com/forkbikash/keyval/client/api"
)

const (
	// eventsName has a line for each event: a checksum, a space and JSON. An event that changes is
	// appended again.
	eventsName = "events"
	// samplesName is a ring of slots, each a sample and its checksum.
	samplesName = "figures"

	// maxLines is the length at which the events are rewritten without those that were replaced
	// or evicted.
	maxLines = 2 * maxEvents
	// maxFileBytes limits how much of a file is read. No intact file is that large.
	maxFileBytes = 16 << 20
)

var slotBytes = binary.Size(sample{}) + crc32.Size

// fileSet saves a Recorder's records. Appends are not synced: they survive the end of the process,
// and a power failure costs the last seconds. One goroutine uses it at a time.
type fileSet struct {
	dir     string
	check   func() error // fails once the directory around dir has vanished
	log     *slog.Logger
	lines   int  // in the file of events
	damaged bool // that file must be rewritten before it is appended to
}

// read returns the readable part of a file.
func (f *fileSet) read(name string) []byte {
	var b []byte
	file, err := os.Open(filepath.Join(f.dir, name))
	if err == nil {
		b, err = io.ReadAll(io.LimitReader(file, maxFileBytes))
		err = errors.Join(err, file.Close())
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		f.log.Warn("cannot read the timeline", "error", err)
	}
	return b
}

// readEvents returns the intact events, in the order in which they were written.
func (f *fileSet) readEvents() (events []api.TimelineEvent) {
	for line := range bytes.Lines(f.read(eventsName)) {
		f.lines++
		var e api.TimelineEvent
		_, text, _ := bytes.Cut(bytes.TrimSuffix(line, []byte("\n")), []byte(" "))
		if !bytes.Equal(line, appendLine(nil, text)) || json.Unmarshal(text, &e) != nil || e.ID == "" {
			f.damaged = true
			continue
		}
		events = append(events, e)
	}
	if f.damaged {
		f.log.Warn("skipped damaged events of the timeline", "file", filepath.Join(f.dir, eventsName), "lines", f.lines-len(events))
	}
	return events
}

func appendLine(b, text []byte) []byte {
	return fmt.Appendf(b, "%08x %s\n", crc32.ChecksumIEEE(text), text)
}

// readSamples returns the intact samples, oldest first.
func (f *fileSet) readSamples() (samples []sample) {
	for slot := range slices.Chunk(f.read(samplesName), slotBytes) {
		var s sample
		n, err := binary.Decode(slot, binary.LittleEndian, &s)
		if err == nil && len(slot) == slotBytes && binary.LittleEndian.Uint32(slot[n:]) == crc32.ChecksumIEEE(slot[:n]) {
			samples = append(samples, s)
		}
	}
	slices.SortFunc(samples, func(a, b sample) int { return cmp.Compare(a.Number, b.Number) })
	return samples[max(0, len(samples)-maxSamples):]
}

// writeEvents appends events to the file, or replaces its contents with them.
func (f *fileSet) writeEvents(events []api.TimelineEvent, replace bool) (err error) {
	var b []byte
	for _, e := range events {
		if text, err := json.Marshal(e); err == nil { // fails for a clock beyond the year 9999
			b = appendLine(b, text)
		}
	}
	switch {
	case replace:
		if f.lines, err = 0, f.makeDir(); err == nil {
			err = files.WriteFile(filepath.Join(f.dir, eventsName), b)
		}
	case len(events) > 0:
		err = f.update(eventsName, os.O_APPEND, func(file *os.File) error {
			_, err := file.Write(b)
			return err
		})
	}
	f.lines += len(events)
	f.damaged = err != nil // half a line may have been written
	return err
}

// writeSamples writes each sample to its slot.
func (f *fileSet) writeSamples(samples []sample) error {
	if len(samples) == 0 {
		return nil
	}
	return f.update(samplesName, 0, func(file *os.File) error {
		for i := range samples {
			b, err := binary.Append(nil, binary.LittleEndian, &samples[i])
			if err != nil {
				return err
			}
			b = binary.LittleEndian.AppendUint32(b, crc32.ChecksumIEEE(b))
			if _, err := file.WriteAt(b, int64((samples[i].Number-1)%maxSamples)*int64(slotBytes)); err != nil {
				return err
			}
		}
		return nil
	})
}

// update opens a file for one write, so that an operator can delete it at any time.
func (f *fileSet) update(name string, flag int, write func(*os.File) error) error {
	open := func() (*os.File, error) {
		return os.OpenFile(filepath.Join(f.dir, name), os.O_WRONLY|os.O_CREATE|flag, 0o600)
	}
	file, err := open()
	if errors.Is(err, fs.ErrNotExist) {
		if err = f.makeDir(); err == nil {
			file, err = open()
		}
	}
	if err != nil {
		return err
	}
	return errors.Join(write(file), file.Close())
}

func (f *fileSet) makeDir() error {
	if err := os.Mkdir(f.dir, 0o700); !errors.Is(err, fs.ErrExist) {
		return err
	}
	return nil
}

// Detach makes the Recorder keep everything in memory from now on, because its directory is no longer
// the node's.
func (r *Recorder) Detach() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.detached = true
}

// keepSaving saves after each signal, until the Recorder is closed.
func (r *Recorder) keepSaving() {
	defer close(r.done)
	for range r.wake {
		if closed := r.save(); closed {
			return
		}
	}
}

// save writes what has changed. What it cannot write is tried again with the next change.
func (r *Recorder) save() (closed bool) {
	f := r.files
	vanished := f.check() != nil
	r.mu.Lock()
	if closed = r.closed; r.detached || vanished {
		r.mu.Unlock()
		return closed
	}
	replace := f.damaged || len(r.unsaved) == maxEvents || f.lines+len(r.unsaved) > maxLines
	events := r.takeUnsaved(replace)
	samples := slices.Clone(r.ring.samples[len(r.ring.samples)-r.ring.unsaved:])
	r.ring.unsaved = 0
	r.mu.Unlock()

	eventsErr, samplesErr := f.writeEvents(events, replace), f.writeSamples(samples)

	r.mu.Lock()
	if samplesErr != nil {
		r.ring.unsaved = min(r.ring.unsaved+len(samples), len(r.ring.samples))
	}
	warned, err := r.warning != "", cmp.Or(eventsErr, samplesErr)
	if r.warning = ""; err != nil {
		r.warning = "cannot save its timeline: " + cmp.Or(errors.Unwrap(err), err).Error()
	}
	r.mu.Unlock()
	if err != nil && !warned {
		f.log.Warn("cannot save the timeline; it is kept in memory", "error", err)
	}
	return closed
}

// takeUnsaved empties the queue and returns its events, or all events.
func (r *Recorder) takeUnsaved(all bool) (events []api.TimelineEvent) {
	taken := r.unsaved
	if all {
		taken = r.events
	}
	for _, e := range taken {
		e.unsaved, events = false, append(events, e.TimelineEvent)
	}
	r.unsaved = nil
	return events
}
