package bench

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/apps/keyval/app"
	"github.com/forkbikash/keyval/logstore"
	"github.com/forkbikash/keyval/logstore/syncprobe"
)

// supported returns plugs with their defaults and the stores of -bench.store, but without those that do
// not run on this system. It skips the benchmark if none is left.
func supported(b *testing.B, plugs app.Plugs) app.Plugs {
	b.Helper()
	chosen := len(plugs.LogStores) > 0
	plugs = withDefaults(plugs)
	plugs.LogStores = maps.Clone(plugs.LogStores)
	if err := addSettings(plugs.LogStores, *storeFlags); err != nil {
		b.Fatal(err)
	}
	for _, name := range slices.Sorted(maps.Keys(plugs.LogStores)) {
		// Any other error is reported when the store is measured.
		err := withStore(plugs.LogStores[name], b.TempDir(), func(logstore.Store) error { return nil })
		if errors.Is(err, errors.ErrUnsupported) {
			_, _ = fmt.Fprintf(os.Stderr, "Continuing without the log store %s: %v\n", name, err)
			delete(plugs.LogStores, name)
		}
	}
	if len(plugs.LogStores) == 0 {
		if chosen {
			b.Skip("no log store runs on this system")
		}
		plugs.LogStores = only(app.Builtin().LogStores, "bolt")
	}
	return plugs
}

// withStore opens a store without wrappers, calls use, and closes the store.
func withStore(open logstore.Opener, dir string, use func(logstore.Store) error) error {
	return recovered(func() error {
		s, err := open(dir, logstore.Options{})
		if err != nil {
			return err
		}
		return errors.Join(use(s), s.Close())
	})
}

// A verdict says whether the speed of a log store means anything.
type verdict struct {
	err      error // the store does not work
	volatile bool  // it is empty when it is opened again
	probe    syncprobe.Result
}

// unsafe reports whether there is evidence that a power failure loses acknowledged writes.
func (v verdict) unsafe() bool { return v.volatile || v.probe.Outcome == syncprobe.SeemsNotToSync }

// doubt returns why the store must not be recommended, in words that follow its name, or "".
func (v verdict) doubt() string {
	switch {
	case v.err != nil:
		return "failed: " + v.err.Error()
	case v.volatile:
		return "loses its log when it is closed"
	case v.probe.Outcome == syncprobe.SeemsNotToSync, v.probe.Outcome == syncprobe.CannotTell:
		return v.probe.String()
	}
	return ""
}

// verdicts holds the verdict on each log store that was vetted, by name.
type verdicts map[string]verdict

// of returns the verdict on a store, which it vets the first time.
func (vs verdicts) of(tb testing.TB, plugs app.Plugs, store string) verdict {
	tb.Helper()
	if _, ok := vs[store]; !ok {
		vs[store] = vet(tb, store, plugs.LogStores[store])
	}
	return vs[store]
}

// vet tests what a store could skip or get wrong, and still be fast: keeping its log, syncing it and
// truncating it.
func vet(tb testing.TB, name string, open logstore.Opener) (v verdict) {
	tb.Helper()
	v.err = recovered(func() (err error) {
		if v.volatile, err = isVolatile(open, tb.TempDir()); err != nil {
			return err
		}
		if v.probe, err = syncprobe.Run(tb.TempDir(), open, logstore.Options{}); err != nil {
			return err
		}
		plugs := withDefaults(app.Plugs{LogStores: map[string]logstore.Opener{name: open}})
		one := setup{store: name, transport: "tcp", nodes: 1, value: 4 << 10, network: local}
		if _, err := (workload{one, 1000, 200 * ms}).run(tb.TempDir(), plugs, v.volatile); err != nil {
			return err
		}
		return withStore(open, tb.TempDir(), truncateLongLog)
	})
	return v
}

// truncateLongLog deletes as many entries at once as a node does by default. A short run deletes fewer.
func truncateLongLog(s logstore.Store) error {
	const batch, entries = 250, 10_000
	l := &auditedLog{Store: s, fail: func(error) {}} // its methods return the error too
	var logs []*raft.Log
	for i := range uint64(entries + batch) {
		logs = append(logs, &raft.Log{Index: i + 1, Term: 1, Data: make([]byte, 128)})
	}
	for chunk := range slices.Chunk(logs, batch) {
		if err := l.StoreLogs(chunk); err != nil {
			return err
		}
	}
	return l.DeleteRange(1, entries)
}

func isVolatile(open logstore.Opener, dir string) (volatile bool, err error) {
	if err := withStore(open, dir, func(s logstore.Store) error { return s.StoreLogs([]*raft.Log{{Index: 1, Term: 1}}) }); err != nil {
		return false, err
	}
	err = withStore(open, dir, func(s logstore.Store) error {
		last, err := s.LastIndex()
		volatile = last == 0
		return err
	})
	return volatile, err
}
