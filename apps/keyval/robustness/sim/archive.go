package sim

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/internal/backup/archive"
	"github.com/forkbikash/keyval/client"
	"github.com/forkbikash/keyval/core/tick"
)

// maxRestores bounds the restores of a run, each of which replays the archive from a base.
const maxRestores = 100

// archiving runs keyval's archiver during the faults, and notes the members' checksums on its own.
type archiving struct {
	sim       *cluster
	objects   sync.Map          // the bucket: contents by name
	calm      atomic.Bool       // the archiver and the bucket no longer fail
	checksums map[uint64]uint64 // by index; read only after stop
	cancel    context.CancelFunc
	running   sync.WaitGroup
}

func (c *cluster) startArchiving() (*archiving, error) {
	kv, err := client.New(c.endpoints(), client.Options{Transport: c.client("archiver")})
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(context.Background())
	a := &archiving{sim: c, checksums: map[uint64]uint64{}, cancel: cancel}
	a.running.Go(func() {
		defer kv.Close()
		random := rand.New(rand.NewPCG(c.config.Seed, 2))
		for tick.Sleep(ctx, time.Duration(random.Int64N(int64(2*time.Second)))) {
			a.runOnce(ctx, kv, random)
		}
	})
	a.running.Go(func() {
		for tick.Sleep(ctx, time.Second) {
			for _, m := range c.machines {
				if p := m.process(); p != nil {
					maps.Copy(a.checksums, p.node.Checksums())
				}
			}
		}
	})
	return a, nil
}

// runOnce runs an archiver until it is stopped or killed, at a random time.
func (a *archiving) runOnce(ctx context.Context, kv *client.Client, random *rand.Rand) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	b, kill := &bucket{archiving: a}, random.IntN(2) == 0
	defer time.AfterFunc(time.Duration(random.Int64N(int64(3*time.Minute))), func() {
		if !a.calm.Load() {
			b.killed.Store(kill)
			cancel()
		}
	}).Stop()
	err := archive.Run(ctx, kv, b, archive.Options{Name: "bucket", Interval: 5 * time.Second, Logger: a.sim.logger("archiver")})
	a.sim.trace("the archiver has exited: %v", err)
}

func (a *archiving) stop() {
	a.cancel()
	a.running.Wait()
}

// check waits until the archive has caught up. Each index in its ranges must then reproduce the members'
// checksum, and any other must be refused.
func (a *archiving) check(ctx context.Context) error {
	a.calm.Store(true)
	if err := a.awaitCurrent(ctx); err != nil {
		return err
	}
	a.stop()
	stored, err := archive.Open(ctx, &bucket{archiving: a})
	if err != nil {
		return err
	}
	ranges := stored.Ranges()
	for _, r := range ranges { // this replays every entry
		if _, err := stored.Verify(ctx, r.Timeline, true); err != nil {
			return fmt.Errorf("the timeline %s: %w", r.Timeline, err)
		}
	}
	indexes, restored, refused := slices.Sorted(maps.Keys(a.checksums)), 0, 0
	for chunk := range slices.Chunk(indexes, 1+len(indexes)/maxRestores) {
		target := archive.Target{Index: chunk[len(chunk)-1]}
		if i := slices.IndexFunc(ranges, func(r archive.Range) bool { return r.FirstIndex <= target.Index && target.Index <= r.LastIndex }); i >= 0 {
			target.Timeline = ranges[i].Timeline
		}
		switch r, err := stored.Restore(ctx, target); {
		case err != nil && target.Timeline == "":
			refused++
		case err != nil:
			return fmt.Errorf("entry %d is in a listed range: %w", target.Index, err)
		case r.State.Summary().Checksum != a.checksums[target.Index]:
			return fmt.Errorf("entry %d is restored as %+v, but the members had the checksum %d", target.Index, r.State.Summary(), a.checksums[target.Index])
		default:
			restored++
		}
	}
	a.sim.trace("the archive has %d ranges: %d indexes were restored, and %d refused", len(ranges), restored, refused)
	if restored == 0 {
		return errors.New("no index was restored")
	}
	return nil
}

// awaitCurrent waits until the cluster knows that the archive reaches the time of the call.
func (a *archiving) awaitCurrent(ctx context.Context) error {
	for now := time.Now(); tick.Sleep(ctx, time.Second); {
		if p := a.sim.leader(); p != nil {
			if all := p.handler.Archives(); len(all) == 1 && all[0].To.After(now) {
				return nil
			}
		}
	}
	return errors.New("it did not catch up")
}

// bucket is one process's access to the archive. Some uploads are slow, fail, or fail after they are stored.
type bucket struct {
	*archiving
	killed atomic.Bool
}

// Put implements archive.Store.
func (b *bucket) Put(ctx context.Context, name string, r io.Reader, _ int64) error {
	const slow, lost, unacknowledged, none = 0, 1, 2, 3
	fault := none
	if !b.calm.Load() {
		fault = rand.IntN(20)
	}
	if fault == slow && !tick.Sleep(ctx, 20*time.Second) || fault == lost || b.killed.Load() {
		return errReset
	}
	data, err := io.ReadAll(r)
	if err != nil {
		return err
	}
	if b.objects.Store(name, data); fault == unacknowledged {
		return errReset
	}
	return nil
}

// Get implements archive.Store.
func (b *bucket) Get(_ context.Context, name string) (io.ReadCloser, error) {
	object, _ := b.objects.Load(name)
	data, found := object.([]byte)
	if !found {
		return nil, fs.ErrNotExist
	}
	return io.NopCloser(bytes.NewReader(data)), nil
}

// List implements archive.Store.
func (b *bucket) List(_ context.Context, prefix string, visit func(string)) error {
	for name := range b.objects.Range {
		if name := fmt.Sprint(name); strings.HasPrefix(name, prefix) {
			visit(name)
		}
	}
	return nil
}

// Delete implements archive.Store.
func (b *bucket) Delete(_ context.Context, name string) error {
	b.objects.Delete(name)
	return nil
}
