package archive

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"os"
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
)

// A schedule is when a task is next due. It backs off while the task fails.
type schedule struct {
	next  time.Time
	pause backoff
}

func (s *schedule) due() bool { return !time.Now().Before(s.next) }

func (s *schedule) done(err error, again time.Duration) {
	if err == nil {
		s.pause.reset()
	} else {
		again = s.pause.next()
	}
	s.next = time.Now().Add(again)
}

// maintain surveys the archive and takes bases, until the uploads end. It works only after a segment was
// stored, so a dead store costs the cluster no backups. A base that is stored is also recorded, unless grace ends.
func (r *run) maintain(ctx, grace context.Context) {
	var base fsm.Description // the last of this run
	pause := backoff{first: time.Second, limit: maxBasePause}
	surveys, bases := schedule{pause: pause}, schedule{pause: pause}
	soon := backoff{first: time.Second, limit: reportEvery}
	survey := func(ctx context.Context) {
		r.undecided = false
		err, again := r.survey(ctx), surveyEvery
		if r.undecided {
			again = soon.next()
		}
		if surveys.done(err, again); ctx.Err() == nil {
			r.status.note(taskSurvey, err)
		}
	}
	clock := r.start.lastTime
	for r.awaitWork(surveys.next) {
		if ctx.Err() != nil {
			continue
		}
		before := clock
		clock = r.stored.Load().lastTime
		rechecks := r.status.verified.Swap(false) || len(r.findings.verdicts)+len(r.findings.relations) > 0 && r.restored.Load()
		if rechecks || surveys.due() || wentBack(before, clock) || r.shortened(ctx) {
			survey(ctx)
		}
		if !bases.due() || !r.needsBase(base) {
			continue
		}
		var err error
		r.baseDue = time.Time{}
		if base, err = r.takeBase(ctx); err == nil {
			r.baseDue = time.Now().Add(baseEvery)
			if !r.skipSurvey(grace, base.Time) {
				survey(grace)
			}
			if r.baseDue.IsZero() {
				err = errNotListed
			}
		}
		if bases.done(err, 0); ctx.Err() == nil && !errors.Is(err, errDiscontinued) {
			r.status.note(taskBases, err)
		}
	}
}

// awaitWork waits for a stored segment, or for the survey that may end a doubt. It reports whether the uploads go on.
func (r *run) awaitWork(nextSurvey time.Time) bool {
	var due <-chan time.Time
	if r.undecided {
		due = time.After(max(time.Until(nextSurvey), minPause))
	}
	select {
	case _, running := <-r.progress:
		return running
	case <-due:
		return true
	}
}

func (r *run) needsBase(last fsm.Description) bool {
	purge := r.storedPurge.Load()
	purged := purge > 0 && purge >= last.Index && r.stored.Load().last > last.Index
	return r.status.damaged.Swap(false) || purged || !time.Now().Before(r.baseDue) || r.storedBytes.Load() > max(baseAfterBytes, last.Bytes)
}

// beginFolder makes the run continue in a new folder at the end of the log, unless it has just done so. Pruning
// then deletes whole folders, and leaves hardly any delete markers before an object.
func (r *run) beginFolder(ctx context.Context) error {
	head, err := r.cluster.Log(ctx, 0)
	if err != nil {
		return err
	}
	if head.ClusterID != r.start.folder.cluster || !r.awaitStored(head.Previous.Index) {
		return errDiscontinued
	}
	if r.inFolder.Load() == 1 {
		return nil
	}
	old := r.stored.Load().folder
	if signal(r.rotate); !r.await(func(o *object) bool { return o.folder != old }) {
		return errDiscontinued
	}
	return nil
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
	if err := r.beginFolder(ctx); err != nil {
		return d, err
	}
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
	base := object{folder: r.stored.Load().folder, base: true, last: d.Index, revision: int64(d.Revision), until: d.Time.UnixMilli(), hash: r.recipients.hash, crc: spooled.crc}
	if d.Time.IsZero() {
		base.until = r.stored.Load().until
	}
	r.inFolder.Add(1)
	err = r.put(ctx, taskBases, r.makingRoom(ctx, false), base.name(), f, spooled.size)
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
func (r *run) downloadBase(ctx context.Context, w io.Writer) (d fsm.Description, err error) {
	err = streamBase(ctx, r.cluster, w, func(base io.Reader) (err error) {
		d, err = fsm.Describe(base)
		return err
	})
	return d, err
}

// streamBase passes a backup to both a writer and a parser.
func streamBase(ctx context.Context, c Cluster, w io.Writer, parse func(io.Reader) error) error {
	from, to := io.Pipe()
	done := make(chan error, 1)
	go func() {
		err := c.LogBase(ctx, io.MultiWriter(w, to))
		_ = to.CloseWithError(err) // always returns nil
		done <- err
	}()
	err := parse(from)
	_ = from.CloseWithError(err) // likewise
	return cmp.Or(<-done, err)
}

// awaitStored reports whether the run has stored the entries up to an index before it ended.
func (r *run) awaitStored(index uint64) bool {
	r.cutAt.Store(index)
	signal(r.cutSoon)
	return r.await(func(o *object) bool { return o.last >= index })
}

// await reports whether the newest stored segment has met a condition before the run ended.
func (r *run) await(met func(*object) bool) bool {
	for !met(r.stored.Load()) {
		if _, running := <-r.progress; !running {
			return false
		}
	}
	return true
}
