package archive

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"slices"
	"time"

	"github.com/forkbikash/keyval/core/fsm"
)

const (
	// A base is taken after baseEvery, or when the segments since the last one exceed both its size and
	// baseAfterBytes.
	baseEvery      = 24 * time.Hour
	baseAfterBytes = 64 << 20
	// maxBasePause limits the backoff after failed bases, each of which costs the cluster a backup.
	maxBasePause = 5 * time.Minute
	// surveyEvery is how often the archive is listed and pruned.
	surveyEvery = time.Hour
)

var errNotListed = errors.New("the store does not list objects that it has acknowledged: check that no lifecycle rule or other program deletes them")

// maintain takes bases and prunes, until the uploads end. It works only after a segment was stored, so a
// dead store costs the cluster no backups.
func (r *run) maintain(ctx context.Context) {
	var base fsm.Description // the last of this run
	var surveyDue, notBefore time.Time
	pause := time.Second
	for range r.progress {
		if ctx.Err() != nil || time.Now().Before(notBefore) {
			continue
		}
		if r.status.damaged.Swap(false) {
			r.baseDue = time.Time{}
		}
		var err error
		purge := r.storedPurge.Load()
		if !time.Now().Before(r.baseDue) || purge > 0 && purge >= base.Index || r.storedBytes.Load() > max(baseAfterBytes, base.Bytes) {
			r.baseDue, surveyDue = time.Time{}, time.Time{}
			if base, err = r.takeBase(ctx); err == nil {
				r.baseDue = time.Now().Add(baseEvery)
			}
		}
		if err == nil && (!time.Now().Before(surveyDue) || r.shortened(ctx)) {
			surveyDue = time.Time{}
			if err = r.survey(ctx); err == nil {
				surveyDue = time.Now().Add(surveyEvery)
			}
		}
		if ctx.Err() != nil || errors.Is(err, errDiscontinued) {
			continue
		}
		if r.status.note(taskBases, err); err == nil {
			pause = time.Second
		} else {
			notBefore, pause = time.Now().Add(pause), min(2*pause, maxBasePause)
		}
	}
}

// takeBase stores a backup. It goes through a temporary file, because its name and size are known only at
// its end, and so that a slow store does not make a member keep a snapshot.
func (r *run) takeBase(ctx context.Context) (d fsm.Description, err error) {
	f, err := os.CreateTemp("", "keyval-base-")
	if err != nil {
		return d, spoolError(err)
	}
	if os.Remove(f.Name()) != nil { // where an open file can be removed, a crash leaves nothing
		defer os.Remove(f.Name()) //nolint:errcheck // temporary
	}
	defer f.Close() //nolint:errcheck // likewise
	r.storedBytes.Store(0)
	spooled := &spool{file: f}
	err = r.recipients.encrypt(spooled, func(w io.Writer) (err error) {
		d, err = r.downloadBase(ctx, w)
		return err
	})
	if err != nil {
		return d, err
	}
	if d.ClusterID != r.start.folder.cluster || d.Index < r.start.last || !r.awaitStored(d.Index) {
		return d, errDiscontinued
	}
	base := object{folder: r.start.folder, base: true, last: d.Index, revision: int64(d.Revision), until: d.Time.UnixMilli(), hash: r.recipients.hash, crc: spooled.crc}
	if d.Time.IsZero() {
		base.until = r.stored.Load().until
	}
	err = r.put(ctx, taskBases, func(error) bool { return false }, base.name(), f, spooled.size)
	if err == nil {
		r.Logger.Info("stored a base", "revision", d.Revision, "keys", d.Keys, "bytes", spooled.size)
	}
	return d, err
}

// A spool is the temporary file for a base.
type spool struct {
	file *os.File
	size int64
	crc  uint32
}

func (s *spool) Write(b []byte) (int, error) {
	n, err := s.file.Write(b)
	s.crc = crc32.Update(s.crc, crc32.IEEETable, b[:n])
	if s.size += int64(n); err != nil {
		return n, spoolError(err)
	}
	return n, nil
}

func spoolError(err error) error {
	return fmt.Errorf("%w: set TMPDIR to a directory with space for one backup", err)
}

// downloadBase writes a backup, and checks it meanwhile.
func (r *run) downloadBase(ctx context.Context, w io.Writer) (fsm.Description, error) {
	from, to := io.Pipe()
	done := make(chan error, 1)
	go func() {
		err := r.cluster.LogBase(ctx, io.MultiWriter(w, to))
		_ = to.CloseWithError(err) // always returns nil
		done <- err
	}()
	d, err := fsm.Describe(from)
	_ = from.CloseWithError(err) // likewise
	return d, cmp.Or(<-done, err)
}

// awaitStored reports whether the run has stored the entries up to an index before it ended.
func (r *run) awaitStored(index uint64) bool {
	r.cutAt.Store(index)
	signal(r.cutSoon)
	for r.stored.Load().last < index {
		if _, running := <-r.progress; !running {
			return false
		}
	}
	return true
}

// shortened reports whether the oldest base may be gone, as after keyval archive prune, so that the reported
// range is wrong. It asks the store once per report, which is far cheaper than a survey.
func (r *run) shortened(ctx context.Context) bool {
	if time.Since(r.lookedAt) < reportEvery {
		return false
	}
	r.lookedAt = time.Now()
	found := false
	return r.store.List(ctx, r.oldestBase, func(name string) { found = found || name == r.oldestBase }) != nil || !found
}

// survey checks that the newest segment can be restored, prunes, and notes what is left.
func (r *run) survey(ctx context.Context) error {
	newest := r.stored.Load()
	listed, err := Open(ctx, r.store)
	if err != nil {
		return err
	}
	if !slices.ContainsFunc(listed.spansOf(newest.folder.id), func(s *span) bool { return len(s.bases) > 0 && s.last >= newest.last }) {
		r.baseDue = time.Time{} // it makes the following entries restorable again
		r.status.surveyed(nil)
		return errNotListed
	}
	// Both this clock and the cluster's must have passed the retention.
	now := time.UnixMilli(min(time.Now().UnixMilli(), newest.until))
	plan := listed.PlanPruning(newest.folder.cluster, now.Add(-r.Keep))
	r.status.surveyed(plan.Ranges)
	if plan.oldest != nil {
		r.oldestBase = plan.oldest.name()
	}
	if err := plan.Apply(ctx); err != nil {
		return err
	}
	if plan.Objects > 0 {
		r.Logger.Info("deleted expired objects", "objects", plan.Objects)
	}
	return nil
}
