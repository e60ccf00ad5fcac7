package timeline

import (
	"bytes"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/core/command"
	pb "github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/fsm"
	"github.com/forkbikash/keyval/core/node"
)

// always is a query for everything that a test records.
var always = api.TimelineQuery{Since: time.Unix(0, 0), Until: time.Unix(1<<33, 0), Points: 1 << 30}

func load(id, dir string) *Recorder {
	r := new(Recorder)
	r.Load(id, dir, slog.New(slog.DiscardHandler))
	return r
}

func start(dir string) *Recorder {
	r := load("a", dir)
	r.Start(time.Now(), "")
	return r
}

// kill stops a Recorder like kill -9, after it has completed its pending saves.
func kill(r *Recorder) {
	synctest.Wait()
	close(r.wake)
	<-r.done
}

func sampleAfter(r *Recorder, d time.Duration, reading Reading) {
	time.Sleep(d)
	r.Sample(func() Reading { return reading })
}

func messages(events []api.TimelineEvent) (all []string) {
	for _, e := range events {
		all = append(all, e.Message)
	}
	return all
}

func wantMessages(t *testing.T, events []api.TimelineEvent, want ...string) {
	t.Helper()
	if got := messages(events); !slices.EqualFunc(got, want, strings.HasPrefix) {
		t.Errorf("got the events\n\t%s\nwant\n\t%s", strings.Join(got, "\n\t"), strings.Join(want, "\n\t"))
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestRecordsSurviveRestarts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := filepath.Join(t.TempDir(), "timeline")
		r := start(dir)
		sampleAfter(r, 0, Reading{})
		for range 3 {
			r.LostWrite("busy", true)
		}
		sampleAfter(r, 5*time.Second, Reading{Writes: 7})
		lastAlive := time.Now()
		kill(r)

		time.Sleep(time.Minute)
		r = start(dir)
		sampleAfter(r, 0, Reading{})
		sampleAfter(r, 5*time.Second, Reading{Writes: 2})
		r.Close(nil)
		time.Sleep(time.Second)
		start(dir).Close(errors.New("disk\nfull"))

		got := load("a", dir).Local(always)
		wantMessages(t, got.Events, "a started", "a rejected 3 write attempts: the leader was overloaded", "a crashed or was killed",
			"a started", "a stopped", "a started", "a stopped with an error: disk; full")
		if at := got.Events[2].At; !at.Equal(lastAlive) {
			t.Errorf("the crash is at %v, want %v", at, lastAlive)
		}
		p := got.Members[0].Points
		if len(p) != 2 || p[0].Writes != 7 || p[0].Refused != 3 || p[1].Writes != 2 || p[1].At.Sub(p[0].At) != time.Minute {
			t.Errorf("got the points %+v, want 7 and 2 writes with a gap between them", p)
		}
	})
}

func TestDamageCostsOnlyTheDamagedRecords(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		r := start(dir)
		for i := range uint64(6) {
			r.Backup("", i)
			sampleAfter(r, 5*time.Second, Reading{Writes: i})
		}
		r.Close(nil)
		whole := r.Local(always)
		for _, name := range []string{eventsName, samplesName} {
			path := filepath.Join(dir, name)
			intact, err := os.ReadFile(path)
			must(t, err)
			for at := 0; at < len(intact); at += 13 {
				flipped := bytes.Clone(intact)
				flipped[at] ^= 4
				for _, damaged := range [][]byte{intact[:at], flipped} {
					must(t, os.WriteFile(path, damaged, 0o600))
					got := load("a", dir).Local(always)
					events := slices.DeleteFunc(messages(got.Events), func(m string) bool { return strings.Contains(m, "crashed") })
					lost := len(whole.Events) - len(events) + len(whole.Members[0].Points) - len(got.Members[0].Points)
					if len(damaged) == len(intact) && (lost < 1 || lost > 2) || slices.ContainsFunc(events, func(m string) bool { return !slices.Contains(messages(whole.Events), m) }) {
						t.Fatalf("%s, byte %d: lost %d records, and has %q", name, at, lost, events)
					}
				}
			}
			must(t, os.WriteFile(path, intact[:len(intact)-5], 0o600))
		}
		start(dir).Close(nil) // must not append to half a line
		got := load("a", dir).Local(always).Events
		wantMessages(t, got[len(got)-3:], "a crashed or was killed", "a started", "a stopped")
	})
}

func TestFailingDiskLosesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := filepath.Join(t.TempDir(), "timeline")
		must(t, os.WriteFile(dir, nil, 0o600)) // in the way of the directory
		r := start(dir)
		sampleAfter(r, 0, Reading{})
		sampleAfter(r, 5*time.Second, Reading{Writes: 1})
		synctest.Wait()
		if got := r.Local(always); len(got.Events) != 1 || !strings.HasPrefix(got.Members[0].Warning, "cannot save") {
			t.Errorf("got %+v, want the start and a warning", got)
		}
		must(t, os.Remove(dir))
		r.Close(nil)
		got := load("a", dir).Local(always)
		wantMessages(t, got.Events, "a started", "a stopped")
		if len(got.Members[0].Points) != 1 || r.Local(always).Members[0].Warning != "" {
			t.Errorf("got %+v after the disk recovered, want a point and no warning", got)
		}
	})
}

func TestRecordsAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		r := load("a", dir)
		r.run = r.add(api.TimelineEvent{At: time.Now(), Kind: api.KindNodeStarted, Node: "a", Message: "a started"})
		const n = maxLines + 2000
		for i := range uint64(n) {
			sampleAfter(r, 5*time.Second, Reading{})
			sampleAfter(r, 5*time.Second, Reading{Revision: i})
			if r.Backup("", i); i%1000 == 999 {
				r.save()
			}
		}
		r = load("a", dir)
		got := r.Local(always)
		if len(got.Events) != maxEvents || r.files.lines > maxLines {
			t.Errorf("got %d events in %d lines, want %d in at most %d", len(got.Events), r.files.lines, maxEvents, maxLines)
		}
		wantMessages(t, got.Events[maxEvents-2:], fmt.Sprint("a sent a backup of revision ", n-1), "a crashed or was killed")
		points := got.Members[0].Points
		if len(points) != maxSamples || points[0].Revision != n-maxSamples || points[maxSamples-1].Revision != n-1 {
			t.Errorf("got %d points from revision %d, want the last %d", len(points), points[0].Revision, maxSamples)
		}
		if info, err := os.Stat(filepath.Join(dir, samplesName)); err != nil || info.Size() != int64(maxSamples*slotBytes) {
			t.Errorf("the samples: %v, %v; want %d slots", info, err, maxSamples)
		}
	})
}

func TestPausesClockStepsAndSlowSyncs(t *testing.T) {
	r, now := load("a", ""), time.Now()
	r.noteGap(now, 5*time.Second, 5*time.Second+time.Millisecond)
	r.noteGap(now, 21*time.Second, 21*time.Second)
	r.noteGap(now, 5*time.Second, 5*time.Second-time.Hour)
	r.Synced(999 * time.Millisecond)
	r.Synced(10 * time.Second)
	wantMessages(t, r.Local(always).Events, "a was paused for up to 21 s", "a took 10 s for a write to its log", "the clock of a jumped back by 1 h")
}

func TestPauseIsNoSlowSync(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := load("a", "")
		r.noteAwake(time.Now())
		time.Sleep(4 * time.Second)
		r.Synced(4 * time.Second)
		time.Sleep(2 * time.Second)
		r.Synced(2 * time.Second)
		wantMessages(t, r.Local(always).Events, "a was paused for up to 4.0 s", "a took 2.0 s for a write to its log")
	})
}

func TestLateSampleIsNoPause(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := load("a", "")
		go r.WatchPauses(t.Context())
		sampleAfter(r, 0, Reading{})
		sampleAfter(r, time.Minute, Reading{})
		wantMessages(t, r.Local(always).Events)
	})
}

func TestMetricsOfMembersAreCombined(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b, since := load("a", ""), load("b", ""), time.Now()
		sampleAfter(a, 0, Reading{})
		sampleAfter(b, 0, Reading{})
		for i := range uint64(12) {
			fast, slow := make([]uint64, buckets), make([]uint64, buckets)
			fast[3], slow[9] = 98*(i+1), 2*(i+1) // up to 1 ms and 100 ms
			b.LostWrite("outcome_unknown", false)
			sampleAfter(a, 5*time.Second, Reading{Writes: 100 * (i + 1), Latencies: fast, MemoryBytes: i, FreeBytes: new(100 - i)})
			sampleAfter(b, 0, Reading{Writes: 2 * (i + 1), Latencies: slow, LagEntries: 9})
		}
		q := api.TimelineQuery{Since: since, Until: time.Now(), Points: 2}
		got := Merge(q, []api.Timeline{a.Local(q), b.Local(q), Missing("c", "timed out")})
		if len(got.Points) != 2 || got.StepSeconds != 30 || got.Points[1].Seconds != 30 || got.Points[1].Writes != 612 || got.Members[1].Points[0].P50MS != 75 {
			t.Errorf("got %+v, want two points of 30 seconds and 612 writes", got)
		}
		if s := got.Total; s.Writes != 1224 || s.Failed != 12 || s.P50MS != 0.755 || s.P99MS != 75 || s.LagEntries != 9 || s.MemoryBytes != 11 || *s.FreeBytes != 89 || s.Latencies != nil {
			t.Errorf("got the total %+v", s)
		}
		wantMessages(t, got.Events, "12 write attempts failed on b")
		if Restrict(&got, []string{api.HiddenMetrics}, 10); got.Total != nil || len(got.Points)+len(got.Members[0].Points) > 0 {
			t.Errorf("got %+v, want no metrics", got)
		}
	})
}

// logOf applies each command as an entry, and returns the changes.
func logOf(t *testing.T, commands ...*pb.Command) (all []node.Change) {
	t.Helper()
	state := fsm.New()
	setup := func() node.Setup {
		return node.Setup{Settings: state.Settings(), Members: state.Members(), Access: state.Access(), Encryption: state.Encryption()}
	}
	for i, c := range commands {
		change := node.Change{Index: uint64(i + 1), Term: 1, At: time.Unix(int64(1000+i), 0), User: c.GetUser(), Before: setup()}
		must(t, state.ApplyEntry(fsm.Entry{Index: change.Index, Term: 1, Version: command.Version, Commands: []*pb.Command{c}}, nil)[0].Err)
		change.After = setup()
		all = append(all, change)
	}
	return all
}

func TestChanges(t *testing.T) {
	entries := logOf(t,
		command.SetMember(&pb.Member{Id: "a", Joining: true, CommandVersion: command.Version}),
		command.SetMember(&pb.Member{Id: "a", Drained: true, CommandVersion: command.Version}),
		command.SetMinVersion(command.Version),
		command.AddUser(&pb.User{Name: "anna", Roles: []string{"root"}, Password: "secret-hash"}),
		command.AddRole(&pb.Role{Name: "web", Rights: []pb.Right{pb.Right_RIGHT_METRICS}, Permissions: []*pb.Permission{{From: []byte("secret-key"), Read: true}}}),
		command.SetPassword("anna", "secret-other"),
		command.Enforce(true),
		command.As(command.Configure(&pb.Settings{MaxSessions: proto.Uint64(5), MaxOperations: proto.Uint64(128)}), 1),
		command.As(command.DeleteRole("web"), 1),
	)
	a, b := load("a", ""), load("b", "")
	for _, r := range []*Recorder{a, a, b} { // a replays its log
		for _, c := range entries {
			r.Change(c)
		}
	}
	got := Merge(always, []api.Timeline{a.Local(always), b.Local(always)})
	wantMessages(t, got.Events, "a joined the cluster", "a became a voter and was drained",
		"the user anna was added and gained the root role", "the role web was added and gained the metrics permission", "the user anna has a new password",
		"authentication was enabled", "the setting max_sessions changed from 10000 to 5", "the role web was deleted")
	if e := got.Events[6]; e.User != "anna" || e.At.Unix() != 1007 || !slices.Equal(e.SeenBy, []string{"a", "b"}) {
		t.Errorf("got %+v, want anna's change at the time of its entry, seen by both", e)
	}
	if text := fmt.Sprint(got); strings.Contains(text, "secret") {
		t.Errorf("the timeline has a key or a secret: %s", text)
	}
	Restrict(&got, []string{api.HiddenAccess}, 3)
	if text := fmt.Sprint(got); strings.Contains(text, "anna") || strings.Contains(text, "web") || got.OmittedEvents != 1 {
		t.Errorf("got %s, want no user, no role and one omitted event", text)
	}
}
