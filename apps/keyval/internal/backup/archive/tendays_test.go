//go:build long

package archive

import (
	"bytes"
	"context"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"path"
	"slices"
	"strings"
	"testing"
	"time"

	"filippo.io/age"
)

var seeds = flag.Uint64("seeds", 2, "how many random histories TestTenDays tries")

// writeOnly is a bucket with the archiver's permissions.
type writeOnly struct{ *versionedBucket }

func (w writeOnly) Get(_ context.Context, name string) (io.ReadCloser, error) {
	w.t.Errorf("the archiver reads %s", name)
	return nil, errStore
}

// A trial is an archiver among faults. It learns what is lost only by trying to restore it.
type trial struct {
	t       *testing.T
	random  *rand.Rand
	cluster *fakeCluster
	bucket  *versionedBucket
	key     *age.X25519Identity
	keep    time.Duration
	stop    func() error

	promised []time.Time // were restored, and have not been given up
	deleted  time.Time   // the last deletion that has not been accepted
}

// After each day, all that is reported as restorable is restored correctly, and each loss has been reported.
func TestTenDays(t *testing.T) {
	for seed := range *seeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			simulate(t, func(t *testing.T, c *fakeCluster, s *memoryStore) {
				r := &trial{
					t: t, random: rand.New(rand.NewPCG(seed, 1)), cluster: c, bucket: &versionedBucket{memoryStore: s},
					key: must(age.GenerateX25519Identity()), keep: []time.Duration{9 * day, 2 * day}[seed%2],
				}
				c.poll = 10 * time.Minute
				r.bucket.noVersions.Store(true)
				r.start(Options{Keep: r.keep, Interval: 30 * time.Minute})
				faults := []func(){r.outage, r.fill, r.wrongClock, r.gap, r.prune, r.vanish, r.vanish, r.vanishWhileDown, r.vanishWhileDown, r.cluster.purge}
				for day, i := range r.random.Perm(len(faults)) {
					end := time.Now().Add(24 * time.Hour)
					t.Logf("day %d: fault %d", day, i)
					r.work(1 + r.random.IntN(6))
					faults[i]()
					if r.work(3); r.random.IntN(2) == 0 {
						r.restart(func() {})
					}
					r.work(int(time.Until(end)/time.Hour) + 1)
					r.check()
				}
			})
		})
	}
}

func (r *trial) start(o Options) {
	o.Recipients, o.ServerEncryption = []string{r.key.Recipient().String()}, new(true)
	r.stop = start(r.t, r.cluster, writeOnly{r.bucket}, o)
	time.Sleep(r.cluster.poll + time.Minute) // it exits if its first upload fails
}

// work writes once an hour, while some uploads fail before or after they are stored.
func (r *trial) work(hours int) {
	random := rand.New(rand.NewPCG(r.random.Uint64(), 2))
	r.bucket.setFault(func(string) (bool, error) {
		if n := random.IntN(20); n < 2 {
			return n == 0, errStore
		}
		return true, nil
	})
	r.cluster.write(hours, time.Hour)
	r.bucket.setFault(nil)
}

// restart stops or kills the archiver, and starts it with no options, and then with only those that it demands.
func (r *trial) restart(meanwhile func()) {
	if r.random.IntN(2) == 0 {
		r.bucket.setFault(down)
	}
	_ = r.stop()
	r.bucket.setFault(nil)
	meanwhile()
	wantError(r.t, start(r.t, r.cluster, writeOnly{r.bucket}, Options{})(), "-recipient")
	r.start(Options{})
}

func (r *trial) outage() {
	r.bucket.setFault(down)
	r.cluster.write(5, time.Hour)
}

func (r *trial) fill() {
	r.bucket.quota.Store(int64(len(r.bucket.names(""))))
	r.work(8)
	r.bucket.quota.Store(0)
}

func (r *trial) wrongClock() {
	for _, skew := range []time.Duration{30 * day, 0} {
		r.cluster.with(func() { r.cluster.skew = skew })
		r.cluster.write(1, time.Millisecond)
	}
}

func (r *trial) compact() { r.cluster.first = uint64(len(r.cluster.log)) }

func (r *trial) gap() {
	r.restart(func() {
		r.work(3)
		r.compact()
	})
}

func (r *trial) prune() {
	before := time.Now().Add(-r.keep / 2)
	must(0, r.open().PlanPruning("ONE", before).Apply(r.t.Context()))
	r.promised = slices.DeleteFunc(r.promised, before.After)
}

// vanish deletes the oldest objects, the newest, a folder, one object, or all.
func (r *trial) vanish() {
	names := r.bucket.names("")
	i, kind := r.random.IntN(len(names)), r.random.IntN(5)
	folder := filter(names, func(name string) bool { return path.Dir(name) == path.Dir(names[i]) })
	r.t.Logf("deletion %d at %s", kind, names[i])
	for _, name := range [][]string{names[:i], names[i:], folder, names[i : i+1], names}[kind] {
		must(0, r.bucket.Delete(r.t.Context(), name))
	}
	r.deleted = time.Now()
}

func (r *trial) vanishWhileDown() {
	r.restart(func() {
		r.vanish()
		r.compact()
	})
}

func (r *trial) open() *Archive {
	reported, a := r.cluster.reported(), must(Open(r.t.Context(), r.bucket, r.key))
	a.Expect("ONE", reported)
	return a
}

// indexAt returns the last entry that the cluster had at a time.
func (r *trial) indexAt(at time.Time) int {
	for i, written := range slices.Backward(r.cluster.times) {
		if !written.After(at) {
			return i + 1
		}
	}
	return 0
}

func (r *trial) check() {
	t, a, reported := r.t, r.open(), r.cluster.reported()
	if time.Since(reported.To) > 2*time.Hour || time.Duration(reported.KeepSeconds)*time.Second != r.keep {
		t.Fatalf("got the report %+v, want a current one that keeps %v", reported, r.keep)
	}
	for name, data := range r.bucket.clone().objects {
		if len(data) > 0 && !bytes.HasPrefix(data, []byte("age-encryption.org/")) {
			t.Fatalf("%s is not encrypted", name)
		}
	}
	r.checkLosses(a)
	unbroken := Range{From: slices.MaxFunc([]time.Time{reported.From, reported.LastGap}, time.Time.Compare), To: reported.To}
	for _, listed := range append(a.Ranges(), unbroken) {
		within := listed.From.Add(time.Duration(r.random.Int64N(1+listed.To.Sub(listed.From).Milliseconds())) * time.Millisecond)
		for _, at := range []time.Time{listed.From, within, listed.To} {
			wantState(t, a, Target{Time: at, Timeline: listed.Timeline}, r.cluster, r.indexAt(at))
			r.promised = append(r.promised, at)
		}
	}
}

func (r *trial) checkLosses(a *Archive) {
	r.promised = slices.DeleteFunc(r.promised, time.Now().Add(-r.keep).After)
	lost := filter(r.promised, func(at time.Time) bool {
		_, err := a.choose(r.t.Context(), Target{Time: at})
		return err != nil
	})
	_, err := a.Verify(r.t.Context(), "", false)
	warned := reportsLoss(r.cluster)
	switch {
	case err != nil && !strings.Contains(err.Error(), "were not pruned"):
		r.t.Fatal(err)
	case lost != nil && (err == nil || !warned):
		r.t.Fatalf("%v cannot be restored: got the verification %v and the report %+v", lost, err, r.cluster.reported())
	case time.Since(r.deleted) > r.keep+6*time.Hour && (err != nil || warned):
		r.t.Fatalf("nothing is lost: got the verification %v and the report %+v", err, r.cluster.reported())
	case r.random.IntN(2) == 0:
		r.t.Log("accepted:", must(a.AcceptLoss(r.t.Context(), "")))
		r.promised, r.deleted = filter(r.promised, func(at time.Time) bool { return !slices.Contains(lost, at) }), time.Time{}
	}
}
