package bench

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"testing"

	"github.com/forkbikash/keyval/apps/keyval/app"
	"github.com/forkbikash/keyval/logstore"
	"github.com/forkbikash/keyval/logstore/syncprobe"
	"github.com/forkbikash/keyval/storage/storecheck"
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
		err := recovered(func() error {
			s, err := plugs.LogStores[name](b.TempDir(), logstore.Options{})
			if err != nil {
				return err
			}
			return s.Close()
		})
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
	case errors.Is(v.err, storecheck.ErrFails):
		return v.err.Error()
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
		vs[store] = vet(tb, plugs.LogStores[store])
	}
	return vs[store]
}

// vet tests what a store could skip or get wrong, and still be fast: keeping its log, syncing it and
// truncating it. keyval bench does the same.
func vet(tb testing.TB, open logstore.Opener) verdict {
	tb.Helper()
	probe, err := storecheck.Run(tb.Context(), tb.TempDir(), open, "")
	return verdict{err, probe.Reason == storecheck.Volatile, probe}
}
