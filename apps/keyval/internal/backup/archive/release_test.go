package archive

import (
	"encoding/json"
	"flag"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/forkbikash/keyval/core/fsm"
)

var release = flag.String("release", "", "write an archive of this build to testdata, under this name")

// A releasedArchive is what a release has stored, and the states that it could restore by their times.
type releasedArchive struct {
	Objects map[string][]byte
	States  map[time.Time]fsm.Summary
}

func (r releasedArchive) check(t *testing.T) {
	t.Helper()
	s := newStore(t)
	s.objects = r.Objects
	a := s.open()
	if _, err := a.Verify(t.Context(), "", true); err != nil {
		t.Error(err)
	}
	if got := a.Ranges(); len(got) != 1 {
		t.Errorf("got the ranges %v, want one", got)
	}
	for at, want := range r.States {
		got, err := a.Restore(t.Context(), Target{Time: at})
		if err != nil {
			t.Fatal(err)
		}
		if got.State.Summary() != want {
			t.Errorf("at %v: got %+v, want %+v", at, got.State.Summary(), want)
		}
	}
}

func TestArchivesOfEarlierReleases(t *testing.T) {
	for _, name := range []string{"31fbb36b", "9748e300"} {
		t.Run(name, func(t *testing.T) {
			var r releasedArchive
			must(0, json.Unmarshal(must(os.ReadFile(filepath.Join("testdata", name+".json"))), &r))
			r.check(t)
		})
	}
}

// TestWriteArchiveOfRelease writes the input of TestArchivesOfEarlierReleases: an archive with several
// runs, bases and purges, whose beginning was pruned. Without -release, it discards it.
func TestWriteArchiveOfRelease(t *testing.T) {
	simulate(t, func(t *testing.T, c *fakeCluster, s *memoryStore) {
		o := Options{Keep: time.Hour}
		stop := fourBases(t, c, s, o)
		time.Sleep(2 * time.Hour)
		must(0, stop())
		first := len(c.log)
		must(0, fourBases(t, c, s, o)())
		archiveWrites(t, c, s, o, 3)
		if got := s.open().Ranges()[0].FirstIndex; got == 1 {
			t.Error("nothing was pruned")
		}
		r := releasedArchive{s.objects, map[time.Time]fsm.Summary{}}
		for i := first; i < len(c.log); i++ {
			r.States[c.times[i].UTC()] = c.sums[i]
		}
		r.check(t)
		if *release != "" {
			must(0, os.WriteFile(filepath.Join("testdata", *release+".json"), append(must(json.MarshalIndent(r, "", "\t")), '\n'), 0o600))
		}
	})
}
