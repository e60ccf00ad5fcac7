package report

import (
	"encoding/json"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/robustness/check"
)

func TestMeasure(t *testing.T) {
	ms := func(n int) time.Duration { return time.Duration(n) * time.Millisecond }
	write := []check.Item{{Key: "k", Value: "v"}}
	got := Measure([]check.Op{
		{Call: ms(100), Return: ms(110), Outcome: check.Done, Writes: write},
		{Call: ms(200), Return: ms(250), Outcome: check.Done},
		{Call: ms(300), Outcome: check.Unknown, Writes: write},
		{Call: ms(400), Return: ms(2400), Outcome: check.Done, Writes: write},
		{Call: ms(2900), Return: ms(3100), Outcome: check.Done, Writes: write}, // after the faults
	}, ms(3000))
	want := Traffic{
		Calls: 3, Unknown: 1, Gaps: []Gap{{110, 2400}},
		Seconds: []Second{{2, 50, 50}, {}, {1, 2000, 2000}, {}},
	}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

// A report survives a process that was killed while writing it, and shows each run.
func TestReportGrows(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "report")
	good := Run{
		Seed: 1, Store: "bolt", Transport: "tcp", Length: 3000, Faults: []Fault{{Name: "kill", On: "node1", From: 5, To: 900}},
		Calls: 2, Gaps: []Gap{{0, 1500}}, Seconds: []Second{{}, {1, 20, 200}, {1, 3, 3}},
	}
	bad := Run{Seed: 2, Store: "wal", Transport: "grpc", Length: 1000, Broken: []string{"lost: <k>"}}
	if err := Add(dir, good); err != nil {
		t.Fatal(err)
	}
	f, err := os.OpenFile(filepath.Join(dir, runsFile), os.O_APPEND|os.O_WRONLY, 0)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := f.WriteString(`{"seed":2,"sto`); err != nil {
		t.Fatal(err)
	}
	if err := f.Close(); err != nil {
		t.Fatal(err)
	}
	if err := Add(dir, bad); err != nil {
		t.Fatal(err)
	}
	got, err := Read(dir)
	if err != nil || !reflect.DeepEqual(got, []Run{good, bad}) {
		t.Errorf("got %+v and error %v, want %+v", got, err, []Run{good, bad})
	}
	page, err := os.ReadFile(filepath.Join(dir, pageFile))
	if err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{"1 of 2 runs broke a promise", "lost: &lt;k&gt;", "kill node1, 0.9 s", `points="500.0,`, "writes were unavailable for 1.5 s"} {
		if !strings.Contains(string(page), want) {
			t.Errorf("the page lacks %q", want)
		}
	}
}

// Counts add up across processes, one of which was killed while writing.
func TestFigures(t *testing.T) {
	file := filepath.Join(t.TempDir(), "figures.jsonl")
	if got, err := ReadFigures(file); len(got) > 0 || err != nil {
		t.Errorf("without a file: got %v and error %v", got, err)
	}
	flips := Figure{What: "a bit flipped", On: "bolt", Outcome: "refused"}
	for _, n := range []int{3, 4} {
		more := flips
		more.N = n
		if err := AddFigures(file, []Figure{more, {What: "cuts", On: "wal", Outcome: "good", N: 1}}); err != nil {
			t.Fatal(err)
		}
	}
	f, err := os.OpenFile(file, os.O_APPEND|os.O_WRONLY, 0)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := f.WriteString(`{"what":"cu`); err != nil {
		t.Fatal(err)
	}
	if err := f.Close(); err != nil {
		t.Fatal(err)
	}
	got, err := ReadFigures(file)
	if want := map[Figure]int{flips: 7, {What: "cuts", On: "wal", Outcome: "good"}: 2}; err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("got %v and error %v, want %v", got, err, want)
	}
}

// The published summary is small, has the outcome of each run, and fills in its placeholder.
func TestPublish(t *testing.T) {
	dir := t.TempDir()
	var lines []byte
	for seed := range uint64(300) {
		r := Run{Seed: seed, Commit: "0123456789ab", Store: "pebble", Transport: "grpc", Nodes: 5, Length: 15000, Recovery: int64(seed)}
		for i := range int64(12) {
			r.Faults = append(r.Faults, Fault{Name: []string{"kill", "pause", "power cut", "partition"}[i%4], On: "node1", From: i * 1000, To: i*1000 + 2500})
		}
		if seed == 7 {
			r.Broken = []string{"lost"}
		}
		line, err := json.Marshal(r)
		if err != nil {
			t.Fatal(err)
		}
		lines = append(append(lines, line...), '\n')
	}
	overview, page := filepath.Join(dir, overviewFile), filepath.Join(dir, tableFile)
	for path, content := range map[string]string{
		filepath.Join(dir, runsFile):        string(lines),
		filepath.Join(dir, figuresFile):     `{"what":"cuts","on":"wal","outcome":"good","n":41}` + "\n" + `{"what":"cuts","on":"wal","outcome":"wrong","n":1}` + "\n",
		filepath.Join(dir, commitsFile):     "def\nabc\ndef\n",
		filepath.Join(dir, simulationsFile): `{"commit":"0123456789ab","minutes":30,"calls":5,"faults":{"kill":2,"pause":1}}` + "\n" + `{"commit":"0123456789ab","minutes":90,"calls":6,"broken":"lost"}` + "\n",
		filepath.Join(dir, tallyFile):       `{"report":"old","published":"2020-01-02T03:04:05Z","commits":["fed"],"virtual":{"clusters":1,"hours":5,"faults":6,"calls":7},"tried":{"a file missing":{"n":3}}}` + "\n",
		page:                                "before\n<!-- written by soak -publish -->\nold\n<!-- end -->\nafter\n",
	} {
		if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for range 2 { // publishing again does not count twice
		synctest.Test(t, func(t *testing.T) { // on the first day of 2000
			if err := Publish(dir, dir); err != nil {
				t.Fatal(err)
			}
		})
	}
	small, err := os.ReadFile(overview)
	if err != nil {
		t.Fatal(err)
	}
	if len(small) > 200_000 || strings.Count(string(small), "<td>good") != 299 || !strings.Contains(string(small), "1 of 300 runs broke a promise") {
		t.Errorf("the overview has %d bytes and begins with %.1500s", len(small), small)
	}
	text, err := os.ReadFile(page)
	if err != nil {
		t.Fatal(err)
	}
	want := "before\n<!-- written by soak -publish -->\n| from 2000-01-01 to 2020-01-02 | how often | promises broken |\n|---|---|---|\n" +
		"| clusters of real processes | 300, for 1.2 hours, with 3,600 faults and 0 calls answered | 1 |\n" +
		"| clusters in virtual time | 3, for 7.0 hours, with 9 faults and 18 calls answered | 1 |\n" +
		"| a file missing | 3 | 0 |\n| power cuts of a log store | 42 | 1 |\n" +
		"\nThe clusters of the last run have [a line each](reliability-runs.html). " +
		"The longest pause in writes during a run was 0.0 s (median), 0.0 s (90th percentile) and 0.0 s at worst. " +
		"After the last fault, clusters recovered in 0.1 s (median), 0.3 s (90th percentile) and 0.3 s at worst.\n" +
		"<!-- end -->\nafter\n"
	if string(text) != want {
		t.Errorf("got %s\nwant %s", text, want)
	}
	tally, err := os.ReadFile(filepath.Join(dir, tallyFile))
	for _, want := range []string{`"commits":["0123456789ab"]`, `"tried_at":["abc","def"]`} {
		if !strings.Contains(string(tally), want) {
			t.Errorf("got the totals %s, %v; want them to contain %s", tally, err, want)
		}
	}
}
