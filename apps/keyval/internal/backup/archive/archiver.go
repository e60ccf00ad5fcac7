package archive

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/klauspost/compress/zstd"

	"github.com/forkbikash/keyval/client"
	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/core/tick"
)

// Cluster is what the archiver needs of a [client.Client].
type Cluster interface {
	Log(ctx context.Context, after uint64) (api.Log, error)
	LogBase(ctx context.Context, to io.Writer) error
	ReportArchive(ctx context.Context, report api.Archive) error
	Archives(ctx context.Context) ([]api.ArchiveStatus, error)
}

// Options configures [Run].
type Options struct {
	// Name is what the cluster calls the archive.
	Name string
	// Recipients are the age public keys to which all objects are encrypted. Without any, Run refuses an
	// archive that was encrypted, unless Plaintext is set. With them, it refuses one that holds plain text,
	// unless that was encrypted last.
	Recipients []string
	Plaintext  bool
	// ServerEncryption is whether the store asks its server to encrypt the objects. If it is nil, Run
	// refuses an archive for which it was true, or whose settings are lost.
	ServerEncryption *bool
	// Interval is the time between uploads. The default is the archive's, or 10 seconds for a new one.
	Interval time.Duration
	// Keep is how far back the cluster can be restored. The default is the archive's, or 7 days for a new one.
	Keep time.Duration
	// Logger may be nil.
	Logger *slog.Logger
}

const (
	// A failed step is retried after minPause, which doubles up to maxPause.
	minPause = 250 * time.Millisecond
	maxPause = 5 * time.Second

	// A graceful shutdown waits clusterGrace for each of the last entries and the last report, and
	// storeGrace for the uploads.
	clusterGrace = 2 * time.Second
	storeGrace   = 10 * time.Second
)

// errDiscontinued ends a run, but not the archiver.
var errDiscontinued = errors.New("the cluster's log does not continue the archive")

type archiver struct {
	Options
	cluster    Cluster
	store      Store
	recipients recipients
	compressor *zstd.Encoder
	status     *status
	storeWorks bool // it has stored an object

	settings    settings             // zero before the first run
	inventories map[string]inventory // by cluster; during a run, they belong to maintain
}

// Run archives a cluster until ctx ends, and then stores the remaining entries. It outlasts failures of the
// cluster and of the store. It returns early if the cluster refuses its credentials, or if the store fails
// before it has taken an object, because then the configuration is probably wrong.
func Run(ctx context.Context, cluster Cluster, store Store, o Options) (err error) {
	o.Logger = cmp.Or(o.Logger, slog.New(slog.DiscardHandler))
	a := &archiver{Options: o, cluster: cluster, store: store, status: newStatus(o), inventories: map[string]inventory{}}
	if a.recipients, err = parseRecipients(o.Recipients); err != nil {
		return err
	}
	if a.compressor, err = newCompressor(); err != nil {
		return err
	}
	var reporting sync.WaitGroup
	defer reporting.Wait()
	running, stop := context.WithCancel(context.WithoutCancel(ctx))
	defer stop()
	reporting.Go(func() { a.status.reportTo(running, cluster) })
	for {
		r, err := a.begin(ctx)
		if ctx.Err() != nil {
			return nil
		}
		if err == nil {
			err = r.archive(ctx)
		}
		if !errors.Is(err, errDiscontinued) {
			a.status.exit(err)
			return err
		}
		a.Logger.Warn("the timeline ends", "error", err)
		tick.Sleep(ctx, time.Second)
	}
}

// begin prepares a run, and compares the archive with what it was before the run changes it.
func (a *archiver) begin(ctx context.Context) (*run, error) {
	head, err := a.readLog(ctx, 0)
	if err != nil {
		return nil, err
	}
	listed, err := a.open(ctx, head.ClusterID)
	if err != nil {
		return nil, err
	}
	a.status.begin(head.ClusterID, listed.reported[head.ClusterID].Earlier)
	if a.settings == (settings{}) {
		if err := a.configure(listed, head.ClusterID); err != nil {
			return nil, err
		}
	}
	r, err := a.resume(ctx, listed, head.ClusterID)
	if err != nil {
		return nil, err
	}
	r.began = head.Time.UnixMilli()
	return r, a.retry(ctx, taskSegments, a.misconfigured, func() error {
		_, err := a.compare(ctx, listed, head.ClusterID, r.start.until)
		return err
	})
}

// open lists the archive, and adds what the cluster knows about it.
func (a *archiver) open(ctx context.Context, cluster string) (listed *Archive, err error) {
	var monitored []api.ArchiveStatus
	err = a.retry(ctx, taskLog, isRefusal, func() (err error) {
		monitored, err = a.cluster.Archives(ctx)
		return err
	})
	if err != nil {
		return nil, err
	}
	err = a.retry(ctx, taskSegments, a.misconfigured, func() (err error) {
		listed, err = Open(ctx, a.store)
		return err
	})
	for _, m := range monitored {
		if err == nil && m.Name == a.Name {
			listed.Expect(cluster, m.Archive)
		}
	}
	return listed, err
}

// configure chooses the settings. A start that is refused reports those that the archive has.
func (a *archiver) configure(listed *Archive, cluster string) error {
	monitored := listed.reported[cluster].KeepSeconds > 0
	if err := listed.checkEncryption(cluster, a.Options); err != nil {
		a.status.setLoss(lossError(listed.lost(cluster)))
		a.status.configure(listed.settingsOf(cluster), monitored)
		return err
	}
	a.settings = listed.settingsFor(cluster, a.Options)
	a.status.configure(a.settings, false)
	a.Logger.Info("starting the archiver", "keep", a.settings.keep.String(), "interval", a.settings.interval.String())
	if !a.settings.encrypted {
		a.Logger.Warn("the archive is not encrypted: use -recipient with a new URL, unless all who can read it may see all values")
	}
	return nil
}

// resume returns a run that continues the newest timeline whose end the cluster has. A newer one may be a clone's.
func (a *archiver) resume(ctx context.Context, listed *Archive, cluster string) (*run, error) {
	f := &folder{cluster: cluster, id: folderID(time.Now().UTC().Format(runTimeLayout)+"-"+rand.Text()[:6], 0)}
	if parseFolder(f.name()) == nil {
		return nil, fmt.Errorf("the cluster's id %q cannot be the name of a folder", f.cluster)
	}
	var gap []any
	tried := map[*timeline]bool{}
	for _, s := range slices.Backward(listed.spansOf(f.cluster)) {
		if len(s.segments) == 0 || tried[s.timeline] {
			continue
		}
		tried[s.timeline] = true
		tip := *s.segments[len(s.segments)-1]
		_, err := a.readAfter(ctx, f.cluster, tip.last, tip.hash)
		if err == nil {
			f.parent, f.fork, tip.folder = s.timeline.folders[0].id, tip.last, f
			a.Logger.Info("continuing the archive", "archive", a.Name, "cluster", f.cluster, "timeline", f.run(), "index", tip.last)
			return a.newRun(tip, a.nextBase(s)), nil
		}
		if !errors.Is(err, errDiscontinued) {
			return nil, err
		}
		if gap == nil {
			gap = []any{"since", time.UnixMilli(s.until), "error", err}
		}
	}
	if gap != nil {
		a.Logger.Warn("the archive has a gap until the next base", gap...)
	}
	// The listing may have taken longer than the members keep an entry.
	head, err := a.readLog(ctx, 0)
	if err != nil {
		return nil, err
	}
	if head.ClusterID != f.cluster {
		return nil, fmt.Errorf("%w: the cluster %s has replaced %s", errDiscontinued, head.ClusterID, f.cluster)
	}
	a.Logger.Info("beginning a timeline", "archive", a.Name, "cluster", f.cluster, "timeline", f.run(), "index", head.Previous.Index)
	tip := object{folder: f, last: head.Previous.Index, hash: entryHash(head.Previous), revision: unknownRevision}
	tip.complete(head)
	return a.newRun(tip, time.Time{}), nil
}

// nextBase returns when a span needs its next base, or zero for now.
func (a *archiver) nextBase(s *span) time.Time {
	if len(s.bases) == 0 {
		return time.Time{}
	}
	base := s.bases[len(s.bases)-1]
	if base.hash != a.recipients.hash || slices.ContainsFunc(s.segments, func(o *object) bool { return o.purge && o.last >= base.last }) {
		return time.Time{}
	}
	return time.Now().Add(baseEvery - max(0, time.Since(time.UnixMilli(base.until))))
}

func (a *archiver) misconfigured(error) bool { return !a.storeWorks }

func isRefusal(err error) bool {
	return errors.Is(err, client.ErrUnauthorized) || errors.Is(err, client.ErrForbidden)
}

// readLog waits until a member answers.
func (a *archiver) readLog(ctx context.Context, after uint64) (log api.Log, err error) {
	final := func(err error) bool {
		return isRefusal(err) || after > 0 && errors.Is(err, client.ErrLogGone)
	}
	err = a.retry(ctx, taskLog, final, func() (err error) {
		log, err = a.cluster.Log(ctx, after)
		return err
	})
	return log, err
}

// readAfter returns the entries that follow the one with an index and a hash.
func (a *archiver) readAfter(ctx context.Context, cluster string, index, hash uint64) (api.Log, error) {
	log, err := a.readLog(ctx, index)
	switch {
	case errors.Is(err, client.ErrLogGone):
		err = fmt.Errorf("%w: no member has entry %d", errDiscontinued, index)
	case err != nil:
	case log.ClusterID != cluster:
		err = fmt.Errorf("%w: the cluster %s has replaced %s", errDiscontinued, log.ClusterID, cluster)
	case entryHash(log.Previous) != hash:
		err = fmt.Errorf("%w: entry %d differs, so the members' disks were rolled back or copied", errDiscontinued, index)
	}
	return log, err
}

// signal wakes the receiver of a channel with a buffer of one.
func signal(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}
