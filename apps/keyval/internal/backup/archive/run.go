package archive

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
	"golang.org/x/sync/errgroup"
	"golang.org/x/sync/semaphore"

	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/core/command"
	pb "github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/tick"
)

const (
	// fetchPause lets entries accumulate, because each request costs the cluster a read index.
	fetchPause = 100 * time.Millisecond
	// idleEvery is how often an empty segment shows that nothing has happened.
	idleEvery = time.Minute
	// The queue of segments bridges an outage of the store. When it is full, the members' logs do.
	queueBytes    = 8 << 20
	queueSegments = 8192
)

// A run writes a chain of folders. Its entries pass three goroutines, so that neither a dead cluster nor a slow
// store delays the other: fetch, a cutter, and upload. A fourth takes the bases.
type run struct {
	*archiver
	start object // the end of the log before the run
	began int64  // by the cluster's clock

	// These belong to maintain.
	baseDue      time.Time
	oldestBase   string    // at the last survey
	lookedAt     time.Time // for that base
	restorableTo int64     // the end of the run at the last survey, or 0 if it lacked a base
	large        bool      // it found more than manyFolders
	findings     findings
	undecided    bool // see [comparison]

	restored atomic.Bool // the log has had a restore since the last survey, which outdates the findings

	batches chan api.Log
	queue   chan segment
	room    *semaphore.Weighted // bytes in the queue
	cutAt   atomic.Uint64       // a base waits for the entries up to this index
	cutSoon chan struct{}       // cutAt has changed
	rotate  chan struct{}       // a base waits for a new folder

	stored      atomic.Pointer[object] // the newest segment in the store
	storedPurge atomic.Uint64          // index of the newest purge there
	storedBytes atomic.Int64           // since the last base
	inFolder    atomic.Int64           // objects in that segment's folder
	progress    chan struct{}          // those have changed; closed when the uploads end
}

// A segment is an object with its final contents.
type segment struct {
	object
	data   []byte
	future bool // it needs a [noteFuture]
}

func (s segment) weight() int64 { return min(int64(len(s.data)), queueBytes) }

func (a *archiver) newRun(start object, baseDue time.Time) *run {
	return &run{
		archiver: a, start: start, baseDue: baseDue, findings: newFindings(),
		batches: make(chan api.Log), queue: make(chan segment, queueSegments), room: semaphore.NewWeighted(queueBytes),
		cutSoon: make(chan struct{}, 1), rotate: make(chan struct{}, 1), progress: make(chan struct{}, 1),
	}
}

// archive returns when ctx ends or the log cannot be followed, once all that was read is stored.
func (r *run) archive(ctx context.Context) error {
	var helpers sync.WaitGroup
	defer helpers.Wait()
	grace, giveUp := context.WithCancel(context.WithoutCancel(ctx))
	defer giveUp()
	helpers.Go(func() {
		select {
		case <-ctx.Done():
			tick.Sleep(grace, storeGrace)
			giveUp()
		case <-grace.Done():
		}
	})

	// Only a failed upload cancels the other stages. They close their output, and the next one drains it.
	var fetchErr, cutErr error
	stages, uploading := errgroup.WithContext(grace)
	cutting, stopFetch := context.WithCancel(uploading)
	defer stopFetch()
	stages.Go(func() error {
		defer close(r.batches)
		fetchErr = r.fetch(cutting, ctx)
		return nil
	})
	stages.Go(func() error {
		defer close(r.queue)
		defer stopFetch()
		cutErr = (&cutter{run: r}).cutAll(uploading)
		return nil
	})
	stages.Go(func() error {
		defer close(r.progress)
		return r.upload(uploading)
	})
	r.maintain(ctx, grace)
	uploadErr := stages.Wait()
	return cmp.Or(uploadErr, cutErr, fetchErr)
}

// fetch reads the log until running ends, and then up to its newest entry.
func (r *run) fetch(ctx, running context.Context) error {
	index, hash := r.start.last, r.start.hash
	next := func(reading context.Context) (more bool, err error) {
		log, err := r.readAfter(reading, r.start.folder.cluster, index, hash)
		if err != nil {
			return false, err
		}
		if n := len(log.Entries); n > 0 {
			index, hash = log.Entries[n-1].Index, entryHash(log.Entries[n-1])
		}
		select {
		case r.batches <- log:
			return log.More, nil
		case <-ctx.Done():
			return false, ctx.Err()
		}
	}
	reading, stop := context.WithCancel(ctx)
	defer stop()
	defer context.AfterFunc(running, stop)()
	for checked := time.Now(); reading.Err() == nil; {
		more, err := next(reading)
		if err == nil && time.Since(checked) >= reportEvery {
			checked, err = time.Now(), r.checkCluster(reading)
		}
		if err != nil && reading.Err() == nil {
			return err
		}
		if !more {
			tick.Sleep(reading, fetchPause)
		}
	}
	last, cancel := context.WithTimeout(ctx, clusterGrace)
	defer cancel()
	head, err := r.cluster.Log(last, 0)
	for err == nil && index < head.Previous.Index {
		_, err = next(last)
	}
	if err != nil && ctx.Err() == nil {
		r.Logger.Warn("stopping without the newest entries", "index", index, "error", err)
	}
	return nil
}

// checkCluster ends the run if a cluster has returned that this one only seemed to replace.
func (r *run) checkCluster(ctx context.Context) error {
	if head, err := r.cluster.Log(ctx, 0); err == nil && head.ClusterID != r.start.folder.cluster {
		return fmt.Errorf("%w: the cluster %s answers instead of %s", errDiscontinued, head.ClusterID, r.start.folder.cluster)
	}
	return nil
}

// A cutter divides the log into segments.
type cutter struct {
	*run
	open    object
	records []byte
	until   int64 // of the previous segment
	folders int   // that it has ended
	decoder command.Decoder
}

func (c *cutter) cutAll(ctx context.Context) error {
	c.openAfter(c.start)
	err := c.cut(ctx) // an empty segment tests the store at once
	ticker := time.NewTicker(c.settings.interval)
	defer ticker.Stop()
	for ended := false; err == nil && !ended; {
		due := false
		select {
		case log, ok := <-c.batches:
			if ok {
				err = c.addAll(ctx, log)
			}
			ended = !ok || err != nil
			due = ended && (c.open.hasEntries() || c.open.until > c.until)
		case <-ticker.C:
			due = c.open.hasEntries() || c.open.until-c.until >= idleEvery.Milliseconds()
		case <-c.cutSoon:
		case <-c.rotate:
			c.folders++
			f := c.open.folder
			c.open.folder, due = &folder{cluster: f.cluster, id: folderID(f.run(), c.folders), parent: f.id, fork: c.open.after}, true
		}
		if at := c.cutAt.Load(); due || c.open.after < at && at <= c.open.last {
			err = cmp.Or(err, c.cut(ctx))
		}
	}
	return err
}

func (c *cutter) openAfter(o object) {
	o.after, o.firstTime, o.purge = o.last, o.lastTime, false
	c.open, c.until, c.records = o, o.until, append(c.records[:0], segmentMagic...)
}

func (c *cutter) addAll(ctx context.Context, log api.Log) error {
	for i, e := range log.Entries {
		r := record{LogEntry: e}
		if i == len(log.Entries)-1 {
			r.checksum = log.Checksum
		}
		if err := c.add(ctx, r); err != nil {
			return err
		}
	}
	leaps := !log.More && c.leapsTo(min(log.Time.UnixMilli(), time.Now().UnixMilli()))
	if leaps {
		if err := c.cut(ctx); err != nil {
			return err
		}
	}
	// A full segment ends only with a response, so that its name can have the revision.
	if c.open.complete(log); leaps || len(c.records) >= segmentBytes {
		return c.cut(ctx)
	}
	return nil
}

// leapsTo reports whether the open segment must end, so that the names show a leap to a time.
func (c *cutter) leapsTo(t int64) bool { return c.open.hasEntries() && t-c.open.until > minLeap }

// complete records what a response says about the end of the log, which o has reached.
func (o *object) complete(log api.Log) {
	if !log.More {
		if wentBack(o.until, max(log.Time.UnixMilli(), time.Now().UnixMilli())) { // both clocks were ahead
			o.until = o.lastTime
		}
		// One clock that is ahead must not make the archive claim times that it lacks.
		o.until = max(o.until, min(log.Time.UnixMilli(), time.Now().UnixMilli()))
		o.revision = int64(log.Revision)
	}
}

func (c *cutter) add(ctx context.Context, r record) error {
	o := &c.open
	at, purge := o.lastTime, false
	if raft.LogType(r.Type) == raft.LogCommand {
		commands, err := c.decoder.Decode(r.Data)
		if err != nil {
			return fmt.Errorf("cannot read entry %d; the archiver's release must be as new as the members': %w", r.Index, err)
		}
		purge = slices.ContainsFunc(commands, func(c *pb.Command) bool { return c.GetPurge() != nil })
		c.notice(commands)
		if t := c.decoder.Time(); !t.IsZero() {
			at = t.UnixMilli()
		}
	}
	back := wentBack(o.lastTime, at)
	if back && o.hasEntries() || c.leapsTo(at) {
		if err := c.cut(ctx); err != nil {
			return err
		}
	}
	if back {
		o.lastTime, o.until = at, at
	}
	if !o.hasEntries() {
		o.firstTime = at
	}
	o.last, o.hash, o.revision, o.purge = r.Index, entryHash(r.LogEntry), unknownRevision, purge
	o.lastTime, o.until = max(o.lastTime, at), max(o.until, at)
	// No segment may hold both a purged value and entries that are needed after the next base.
	if c.records = r.appendTo(c.records); purge {
		return c.cut(ctx)
	}
	return nil
}

// notice reacts to the commands that can begin or end a warning.
func (c *cutter) notice(commands []*pb.Command) {
	for _, one := range commands {
		if one.GetRestoreBackup() != nil {
			c.restored.Store(true)
		}
		if one.GetReportArchive().GetVerifiedMs() != 0 {
			signal(c.status.changed) // each report is followed by a look at the verification
		}
	}
}

// cut queues the open segment, and opens the next.
func (c *cutter) cut(ctx context.Context) error {
	var data bytes.Buffer
	err := c.recipients.encrypt(&data, func(w io.Writer) error {
		_, err := w.Write(c.compressor.EncodeAll(c.records, nil))
		return err
	})
	future := c.open.firstTime > max(c.until, time.Now().UnixMilli())+minLeap
	s := segment{c.open, bytes.Clone(data.Bytes()), future} // without the buffer's spare capacity
	if err := cmp.Or(err, c.room.Acquire(ctx, s.weight())); err != nil {
		return err
	}
	select {
	case c.queue <- s:
		c.openAfter(c.open)
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (r *run) upload(ctx context.Context) error {
	for s := range r.queue {
		if err := r.putSegment(ctx, s); err != nil {
			return fmt.Errorf("cannot store the entries after %d: %w", s.after, err)
		}
		r.storeWorks = true
		r.room.Release(s.weight())
		if s.purge {
			r.storedPurge.Store(s.last)
		}
		r.storedBytes.Add(int64(len(s.data)))
		if before := r.stored.Load(); before == nil || before.folder != s.folder {
			r.inFolder.Store(0)
		}
		r.inFolder.Add(1)
		r.status.stored(time.UnixMilli(s.until))
		r.stored.Store(new(s.object))
		signal(r.progress)
	}
	return nil
}

// putSegment stores a segment after its note, without which a leap would later look like an outage.
func (r *run) putSegment(ctx context.Context, s segment) error {
	put := func(name string, data []byte) error {
		return r.put(ctx, taskSegments, r.makingRoom(ctx, !r.storeWorks), name, bytes.NewReader(data), int64(len(data)))
	}
	if s.future {
		if err := put(futureNote(s.firstTime).nameIn(s.folder), nil); err != nil {
			return err
		}
	}
	return put(s.name(), s.data)
}
