package doctor

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/apps/keyval/internal/disk/datadir"
	"github.com/forkbikash/keyval/apps/keyval/internal/disk/files"
	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/logstore"
	"github.com/forkbikash/keyval/storage/memstore"
)

// slowStore delays each write.
type slowStore struct {
	logstore.Store
	wait func()
}

func (s slowStore) StoreLogs(logs []*raft.Log) error {
	s.wait()
	return s.Store.StoreLogs(logs)
}

func opener(wait func()) logstore.Opener {
	return func(dir string, o logstore.Options) (logstore.Store, error) {
		store, err := memstore.Open(dir, o)
		return slowStore{store, wait}, err
	}
}

func takes(d time.Duration) logstore.Opener { return opener(func() { time.Sleep(d) }) }

func broken(string, logstore.Options) (logstore.Store, error) { return nil, errors.New("no") }

// dataDir returns the data directory of a node that uses the bolt log store.
func dataDir(t *testing.T) string {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "data")
	d, err := datadir.Open(dir, datadir.Options{NodeID: "n", LogStore: "bolt", Guard: "on", HasState: func(datadir.Marker, string, string) (bool, error) { return false, nil }})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = d.Close() }) // the node runs during the examination
	return dir
}

func examineMachine(t *testing.T, dir string, stores map[string]logstore.Opener) *Report {
	t.Helper()
	r := NewReport()
	if err := (Machine{Dir: dir, LogStores: stores, LogStore: "wal"}).Examine(t.Context(), r); err != nil {
		t.Fatal(err)
	}
	// Findings about the machine that runs the test.
	r.Finish([]string{"clock-free", "volatile-disk", "network-disk", "shortage"})
	entries, err := os.ReadDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	for _, e := range entries {
		if datadir.IsScratch(e.Name()) {
			t.Errorf("%s is left behind", e.Name())
		}
	}
	return r
}

func TestLogStoresAreCompared(t *testing.T) {
	dir := dataDir(t)
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		r := examineMachine(t, dir, map[string]logstore.Opener{"bolt": takes(30 * time.Millisecond), "wal": takes(time.Millisecond), "inmem": takes(time.Hour), "broken": broken})
		if took := time.Since(began); took > 4*time.Second {
			t.Errorf("it took %v", took)
		}
		// Both stores are volatile, so the faster one is not recommended.
		if got := codes(r); !slices.Equal(got, []string{"unsafe-store", "slow-disk"}) {
			t.Errorf("got %+v", r.Findings)
		}
		if len(r.LogStores) != 2 || !r.LogStores[0].InUse || r.LogStores[0].MedianMS != 30 || r.LogStores[1].InUse || r.LogStores[1].Writes != r.LogStores[0].Writes {
			t.Errorf("got %+v", r.LogStores)
		}
		if len(r.Unknown) != 2 || !strings.Contains(r.Unknown[0].Why, "broken: no") || !strings.Contains(r.Unknown[1].Why, "only its defaults") {
			t.Errorf("got %+v", r.Unknown)
		}
	})
}

func TestOnlySafeStoresAreRecommended(t *testing.T) {
	for inUse, want := range map[string]string{
		"bolt": "but wal only 4ms (faster-store)",
		"lazy": "lazy seems not to sync (unsafe-store)",
	} {
		r := &Report{LogStores: []LogSpeed{
			{LogStore: "bolt", MedianMS: 10, lowMS: 9},
			{LogStore: "lazy", MedianMS: 0.1, Doubt: "seems not to sync", unsafe: true},
			{LogStore: "wal", MedianMS: 4, highMS: 5, Writes: minWrites},
		}}
		if judgeSpeeds(r, inUse); len(r.Findings) != 1 || !strings.HasSuffix(r.Findings[0].Headline(), want) {
			t.Errorf("with %s: got %+v, want %q", inUse, r.Findings, want)
		}
	}
}

func TestNoiseIsNotRecommended(t *testing.T) {
	own := LogSpeed{MedianMS: 10, lowMS: 5}
	for _, s := range []LogSpeed{{MedianMS: 4, highMS: 6, Writes: tryWrites}, {MedianMS: 1, highMS: 1, Writes: 3}} {
		if s.outruns(own) {
			t.Errorf("%+v counts as faster than %+v", s, own)
		}
	}
}

func TestLoadAffectsStoresEqually(t *testing.T) {
	dir := dataDir(t)
	synctest.Test(t, func(t *testing.T) {
		quiet := time.Now().Add(tryTime)
		open := opener(func() {
			if time.Sleep(time.Millisecond); time.Now().Before(quiet) {
				time.Sleep(20 * time.Millisecond)
			}
		})
		got := examineMachine(t, dir, map[string]logstore.Opener{"a": open, "b": open}).LogStores
		if len(got) != 2 || got[0].MedianMS != got[1].MedianMS {
			t.Errorf("got %+v, want equal medians", got)
		}
	})
}

func TestDiskHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		builtin := &timedStore{name: "bolt", opener: opener(func() { <-t.Context().Done() })}
		began := time.Now()
		err := alternate(t.Context(), t.TempDir(), []*timedStore{builtin})
		if took := time.Since(began); !errors.Is(err, errHangs) || took > stepTimeout {
			t.Errorf("got %v after %v, want %v", err, took, errHangs)
		}
	})
}

func TestBrokenCustomStoreIsNotTheDisk(t *testing.T) {
	dir := dataDir(t)
	synctest.Test(t, func(t *testing.T) {
		r := examineMachine(t, dir, map[string]logstore.Opener{
			"hangs":  opener(func() { <-t.Context().Done() }),
			"panics": opener(func() { panic("no") }),
			"shared": func(string, logstore.Options) (logstore.Store, error) {
				s := memstore.New()
				return slowStore{s, func() { t.Error("an existing log was written to") }}, s.StoreLog(&raft.Log{Index: 1})
			},
			"works": takes(time.Millisecond),
		})
		if len(r.Findings) > 0 || len(r.LogStores) != 1 {
			t.Errorf("got %+v, want no findings and one store", r)
		}
		for _, want := range []string{"hangs: a write has not returned", "panics: panic: no", "shared: a new store is not empty"} {
			if !slices.ContainsFunc(r.Unknown, func(u Unknown) bool { return strings.Contains(u.Why, want) }) {
				t.Errorf("got %+v, want %q", r.Unknown, want)
			}
		}
	})
}

func TestFilesReadableByOtherUsers(t *testing.T) {
	dir := dataDir(t)
	info, err := os.Stat(dir)
	if err != nil {
		t.Fatal(err)
	}
	if files.Owner(info) < 0 {
		t.Skip("files have no owners on this system")
	}
	write := func(name string, mode os.FileMode) {
		t.Helper()
		path := filepath.Join(dir, name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, nil, 0o600), os.Chmod(path, mode)); err != nil {
			t.Fatal(err)
		}
	}
	inspect := func(want ...string) {
		t.Helper()
		if got := codes(examineMachine(t, dir, nil)); !slices.Equal(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
	write("security/node.key", 0o600)
	write("log.1/old", 0o600)
	inspect("old-log")
	write("log/entries", 0o644)
	write("security/node.key", 0o644)
	inspect("old-log") // other users cannot enter the directory
	for _, d := range []string{dir, filepath.Join(dir, "log")} {
		if err := os.Chmod(d, 0o755); err != nil {
			t.Fatal(err)
		}
	}
	inspect("data-readable", "old-log")
	if err := os.Chmod(filepath.Join(dir, "security"), 0o755); err != nil {
		t.Fatal(err)
	}
	inspect("secrets-readable", "data-readable", "old-log")

	r := NewReport()
	l := fileChecker{r: r, owner: files.Owner(info) + 1, left: maxFiles, reported: map[string]bool{}}
	if err := l.walk(dir, false); err != nil || !slices.Equal(codes(r), []string{"wrong-owner"}) || len(r.Findings) != 1 {
		t.Errorf("got %+v, %v", r.Findings, err)
	}
}

func TestEnvironmentFindings(t *testing.T) {
	r := NewReport()
	environment{free: 2, needed: 1}.judge(r, "d")
	if len(r.Findings) > 0 {
		t.Errorf("got %+v", r.Findings)
	}
	environment{free: 1, needed: 2, fileSystem: fileSystem{"volatile-disk", "tmpfs"}, clockUnsynced: true}.judge(r, "d")
	environment{fileSystem: fileSystem{"network-disk", "NFS"}}.judge(r, "d")
	if got := codes(r); !slices.Equal(got, []string{"shortage", "volatile-disk", "clock-free", "network-disk"}) {
		t.Errorf("got %q", got)
	}
}

func TestNoDirectory(t *testing.T) {
	err := Machine{Dir: filepath.Join(t.TempDir(), "nothing")}.Examine(context.Background(), NewReport())
	if !errors.Is(err, ErrNoDirectory) {
		t.Errorf("got %v", err)
	}
}

// A healthy cluster at the endpoints is not the one that was asked for.
func TestOtherClusterIsNotExamined(t *testing.T) {
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set(api.HeaderCluster, "other")
		_, _ = w.Write([]byte(`{"cluster_id":"other","leader":null}`))
	}))
	defer node.Close()
	x, err := (&Client{Transport: node.Client().Transport, ClusterID: "own"}).Examine(t.Context(), []string{node.URL})
	if err != nil {
		t.Fatal(err)
	}
	r := NewReport()
	r.AddUnchecked("no node of it answers")
	if x.Diagnose(r); len(r.Members) > 0 || r.ClusterID != "own" || !has(r.Findings, "unchecked") || !has(r.Findings, "state") {
		t.Errorf("got %+v, want no members, and findings about the other cluster", r)
	}
}

// Every condition is triggered by some test.
func TestEveryConditionIsTested(t *testing.T) {
	made := []string{ // by the tests above
		"slow-disk", "faster-store", "disk-hangs", "old-log", "data-readable", "secrets-readable", "wrong-owner", "volatile-disk", "clock-free", "network-disk",
		"unchecked", "unsafe-store", "log-lost",
	}
	for _, f := range faults() {
		made = append(made, strings.Fields(f.code)...)
	}
	for _, c := range Conditions {
		if !slices.Contains(made, c.Code) {
			t.Errorf("no test makes %s", c.Code)
		}
	}
}
