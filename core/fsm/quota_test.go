package fsm

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/forkbikash/keyval/core/command"
	pb "github.com/forkbikash/keyval/core/command/commandpb"
)

// limited applies commands of the newest version, one step apart.
type limited struct {
	*State
	t    testing.TB
	now  time.Time
	step time.Duration

	version uint32 // if not the newest
}

func newLimited(t testing.TB, quota uint64) *limited {
	l := &limited{State: New(), t: t, now: time.UnixMilli(1e12), step: time.Millisecond}
	l.must(command.Configure(&pb.Settings{QuotaBytes: &quota}))
	return l
}

func (l *limited) try(c *pb.Command) error {
	l.now = l.now.Add(l.step)
	index, _ := l.Index()
	return l.ApplyEntry(Entry{Index: index + 1, Term: 1, Version: cmp.Or(l.version, newest), Time: l.now, Commands: []*pb.Command{c}}, nil)[0].Err
}

func (l *limited) must(c *pb.Command) {
	l.t.Helper()
	if err := l.try(c); err != nil {
		l.t.Fatal(err)
	}
}

func sized(key string, size int) *pb.Command {
	return command.Write(command.Put([]byte(key), make([]byte, size)))
}

// fill creates keys until one is refused, and returns their number and the refusal.
func (l *limited) fill(prefix string, size int) (keys int, refusal *PrefixFullError) {
	l.t.Helper()
	for ; ; keys++ {
		if err := l.try(sized(fmt.Sprint(prefix, keys), size)); err != nil {
			if !errors.As(err, &refusal) || errors.Is(err, ErrFull) {
				l.t.Fatalf("after %d keys under %s: %v", keys, prefix, err)
			}
			return keys, refusal
		}
	}
}

func TestGroupOf(t *testing.T) {
	for key, want := range map[string]string{
		"": "", "/": "", "flat": "", "/flat": "", "a/": "a/", "a/b/c": "a/", "/a/b": "/a/", "//a": "//",
		"/registry/": "", "/registry/health": "", "/registry/example.com/x": "",
		"/registry/pods/default/web":              "/registry/pods/",
		"/registry/services/specs/default/web":    "/registry/services/specs/",
		"/registry/example.com/widgets/default/w": "/registry/example.com/widgets/",
		strings.Repeat("x", 300) + "/a":           "",
	} {
		if got := GroupOf(key); got != want {
			t.Errorf("GroupOf(%q) = %q, want %q", key, got, want)
		}
	}
}

func TestNestedQuotas(t *testing.T) {
	l := newLimited(t, 0)
	l.must(command.SetQuota([]byte("a/"), 100<<10, 0))
	l.must(command.SetQuota([]byte("a/b/"), 0, 10))
	if keys, e := l.fill("a/b/", 1000); keys != 10 || e.Prefix != "a/b/" || e.MaxKeys != 10 {
		t.Errorf("the inner quota allowed %d keys: %v", keys, e)
	}
	if _, e := l.fill("a/c/", 1000); e.Prefix != "a/" || l.Size() > 100<<10 || l.Size() < 98<<10 || !strings.Contains(e.Error(), "100KiB") {
		t.Errorf("the outer quota: %v", e)
	}
	l.must(sized("b", 1000))
	l.must(command.Write(command.Delete([]byte("a/b/0")), command.Put([]byte("a/b/renamed"), make([]byte, 900))))
	create := command.Txn(nil, []*pb.Operation{command.Do(command.Put([]byte("a/b/new"), nil))}, nil)
	if err := l.try(create); !errors.As(err, new(*PrefixFullError)) {
		t.Errorf("a transaction: got %v", err)
	}
	l.must(command.SetQuota([]byte("a/b/"), 0, 0))
	if err := l.try(command.SetQuota([]byte("a/b/"), 0, 0)); !errors.Is(err, ErrNoQuota) {
		t.Errorf("removing it again: got %v", err)
	}
}

// marked returns an object as Kubernetes stores it while it is being deleted, with 100 bytes more than size.
func marked(key string, size int, protobuf bool) *pb.Command {
	value := []byte(`"deletionTimestamp":"`)
	if protobuf {
		value = []byte("k8s\x00\x0a\x00\x12\x07\x0a\x05\x0a\x01a\x4a\x00")
	}
	return command.Write(command.Put([]byte(key), append(value, make([]byte, size+100-len(value))...)))
}

// After the runaway program has also used up every allowance that it can, each key can still be marked
// for deletion.
func TestCleanupAlwaysWorks(t *testing.T) {
	for name, limit := range map[string]func(*limited){
		"a quota":           func(l *limited) { l.must(command.SetQuota([]byte("a/"), 200<<10, 0)) },
		"a quota far below": func(l *limited) { l.must(sized("a/large", 300<<10)); l.must(command.SetQuota([]byte("a/"), 1000, 0)) },
		"a share of the reserve": func(l *limited) {
			l.must(sized("compact_rev_key", 1))
			for i := range 4 {
				l.must(sized(fmt.Sprint("b/", i), 790<<10))
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			l := newLimited(t, 4<<20)
			var sizes []int
			for i := range 20 {
				l.must(sized(fmt.Sprint("a/", i), 4000))
			}
			limit(l)
			for len(sizes) < 20 || l.try(sized(fmt.Sprint("a/", len(sizes)), 4000)) == nil {
				sizes = append(sizes, 4000)
			}
			for _, step := range []int{1000, 200, 10} {
				for i := 0; l.try(sized(fmt.Sprint("a/", i), sizes[i]+step)) == nil; i = (i + 1) % len(sizes) {
					sizes[i] += step
				}
			}
			for i, size := range sizes {
				l.must(marked(fmt.Sprint("a/", i), size, i%2 == 0))
			}
			l.must(sized("b/new", 1000))
			l.must(sized("new/first", 1000))
		})
	}
}

// The allowance follows the limit, and not the size that the prefix once had.
func TestAllowanceIsBounded(t *testing.T) {
	l := newLimited(t, 0)
	l.must(sized("a/large", 500_000))
	l.must(command.SetQuota([]byte("a/"), 10_000, 0))
	l.must(command.Write(command.Delete([]byte("a/large"))))
	size := 0
	for range 5 {
		for ; l.try(marked("a/log", size, false)) == nil; size += 100 {
		}
		l.must(command.SetQuota([]byte("a/"), 10_000, 0))
	}
	if size < 17_000 || size > 17_500 {
		t.Errorf("a key grew to %d bytes under a quota of 10,000", size)
	}
}

// A prefix that was far above its new quota cannot grow back after a partial cleanup.
func TestAllowanceShrinksWithThePrefix(t *testing.T) {
	l := newLimited(t, 0)
	l.must(sized("a/log", 100_000))
	l.must(command.SetQuota([]byte("a/"), 10_000, 0))
	size := 11_000
	for ; l.try(sized("a/log", size)) == nil; size += 100 {
	}
	if size < 13_000 || size > 14_000 {
		t.Errorf("a key of 11,000 bytes grew to %d, want about a quarter more", size)
	}
}

// inflate fills a quota of 100 KiB with empty keys, grows each as far as it can, and returns what they use.
func (l *limited) inflate() int64 {
	l.must(command.SetQuota([]byte("a/"), 100<<10, 0))
	keys, _ := l.fill("a/", 0)
	for i := range keys {
		_ = l.try(sized(fmt.Sprint("a/", i), 250))
	}
	for i := range keys {
		_ = l.try(marked(fmt.Sprint("a/", i), 400, false))
	}
	_, used := l.Quotas()
	return used[0].Bytes
}

func TestSmallKeysDoNotMultiplyAQuota(t *testing.T) {
	if used := newLimited(t, 0).inflate(); used > 175<<10 {
		t.Errorf("the prefix uses %d KiB of 100, want at most 175", used>>10)
	}
}

// Version 9 keeps its results. A prefix that it let grow can still be cleaned up after the upgrade.
func TestAllowanceAcrossTheUpgrade(t *testing.T) {
	l := &limited{State: New(), t: t, now: time.UnixMilli(1e12), version: version9}
	if used := l.inflate(); used < 700<<10 {
		t.Fatalf("in version 9, the prefix uses %d KiB of 100, want over 700", used>>10)
	}
	l.version = version10
	l.must(marked("a/0", 500, false))
}

func TestSmallestObjectsCanAllBeMarked(t *testing.T) {
	const smallest = 200
	l := newLimited(t, 0)
	l.must(command.SetQuota([]byte("a/"), 100<<10, 0))
	keys, _ := l.fill("a/", smallest)
	grown := 0
	for grown < keys && l.try(sized(fmt.Sprint("a/", grown), smallest+200)) == nil {
		grown++
	}
	if grown == keys {
		t.Fatal("the updates did not use up their allowance")
	}
	for i := range keys {
		size := smallest
		if i < grown {
			size += 200
		}
		l.must(marked(fmt.Sprint("a/", i), size, i%2 == 0))
	}
}

func TestLeasesAreNamedWhenTheyFillTheQuota(t *testing.T) {
	for _, keyBytes := range []int{100, 9000} {
		l := newLimited(t, 10_000)
		l.must(sized("a", keyBytes))
		leases := 0
		for l.try(command.GrantLease(time.Hour)) == nil {
			leases++
		}
		err := l.try(sized("b", 100))
		if named := strings.Contains(err.Error(), fmt.Sprint(leases, " leases")); !errors.Is(err, ErrFull) || named != (keyBytes == 100) {
			t.Errorf("with %d leases: got %v", leases, err)
		}
		if got, want := l.Usage(UsageQuery{}).Leases, (LeaseUsage{int64(leases), int64(leases) * leaseBytes}); got != want {
			t.Errorf("got the usage %v, want %v", got, want)
		}
	}
}

// Other ways to fill the reserve leave room for the prefixes that were there before.
func TestReserveAgainstOtherRunaways(t *testing.T) {
	for _, tt := range []struct {
		name, share string
		next        func(i int) *pb.Command
	}{
		{"leases", LeaseGroup, func(int) *pb.Command { return command.GrantLease(time.Hour) }},
		{"keys without a prefix", "", func(i int) *pb.Command { return sized(fmt.Sprint("session:", i), 500) }},
		{"a new prefix for each key", "", func(i int) *pb.Command { return sized(fmt.Sprint("job", i, "/key"), 2000) }},
		{"a new prefix for small keys", "", func(i int) *pb.Command { return sized(fmt.Sprint("job", i, "/key"), 10) }},
		{"a new prefix for every twenty", "", func(i int) *pb.Command { return sized(fmt.Sprint("job", i/20, "/", i), 500) }},
	} {
		l := newLimited(t, 1<<20)
		l.must(command.Configure(&pb.Settings{ReservePercent: new(uint64(20))}))
		l.must(sized("app/large", 800<<10))
		var err error
		for i := 0; err == nil; i++ {
			err = l.try(tt.next(i))
		}
		e, _ := errors.AsType[*PrefixFullError](err)
		if share := l.Reserve().Shares[0]; e == nil || e.Prefix != tt.share || share.Prefix != tt.share || !share.Exhausted {
			t.Errorf("%s: got %v, and %+v", tt.name, err, share)
		}
		l.must(sized("app/new", 10_000))
		if err := l.try(sized("app/huge", 300<<10)); !errors.Is(err, ErrFull) {
			t.Errorf("%s: a write that exceeds the cluster's quota: got %v", tt.name, err)
		}
	}
}

func TestInvalidQuotas(t *testing.T) {
	l := newLimited(t, 0)
	for i := range MaxQuotas {
		l.must(command.SetQuota(fmt.Append(nil, i), 1<<20, 0))
	}
	l.must(command.SetQuota([]byte("5"), 1, 1))
	for name, c := range map[string]*pb.Command{
		"too many": command.SetQuota([]byte("x"), 1, 0), "empty": command.SetQuota(nil, 1, 0),
		"long": command.SetQuota(make([]byte, 257), 1, 0), "huge": command.SetQuota([]byte("5"), 1<<63, 0),
	} {
		if err := l.try(c); !errors.Is(err, ErrQuota) {
			t.Errorf("%s: got %v, want %v", name, err, ErrQuota)
		}
	}
}

func TestReserveStopsTheCause(t *testing.T) {
	const quota, reports = 1 << 20, "/registry/example.com/reports/"
	l := newLimited(t, quota)
	l.must(sized("/registry/namespaces/kube-system", 100))
	l.must(sized("/registry/configmaps/default/large", quota/2))
	keys, e := l.fill(reports, 500)
	if used := l.Size() * 100 / quota; e.Prefix != reports || used < 88 || used > 90 {
		t.Fatalf("at %d %% of the quota: %v", used, e)
	}
	l.must(sized("/registry/configmaps/default/new", 10_000))
	l.must(sized("/registry/deployments/default/web", 2000))
	for i := range keys / 2 {
		l.must(sized(fmt.Sprint(reports, i), 600))
	}
	if r := l.Reserve(); r.Percent != 20 || r.Shares[0].Prefix != reports || !r.Shares[0].Exhausted || r.Shares[1].Exhausted {
		t.Errorf("got %+v", r)
	}
	all := Prefix(reports)
	l.must(command.Write(command.DeleteRange([]byte(all.From), []byte(all.To))))
	if r := l.Reserve(); len(r.Shares) > 0 || l.quotas != nil {
		t.Errorf("after the deletion: %+v", r)
	}
}

// What happened earlier in the reserve does not count against a prefix, unless it was the cause.
func TestReserveForgets(t *testing.T) {
	l := newLimited(t, 1<<20)
	l.must(command.Configure(&pb.Settings{ReservePercent: new(uint64(20))}))
	l.must(sized("app/large", 500<<10))
	l.must(sized("app/crossing", 330<<10)) // only its end is in the reserve
	for i := range 2 * maxGroups {
		key := fmt.Sprint("job", i, "/key")
		l.must(sized(key, 10))
		l.must(command.Write(command.Delete([]byte(key))))
	}
	l.must(sized("app/slowly", 80<<10))
	l.now = l.now.Add(24 * time.Hour)
	keys, e := l.fill("run/", 1000)
	if e.Prefix != "run/" {
		t.Errorf("got %v", e)
	}
	for i := 0; i < keys && l.try(sized(fmt.Sprint("run/", i), 3000)) == nil; i++ {
	}
	l.must(sized("app/new", 1000))
	l.must(sized("new/first", 1000))
	l.now = l.now.Add(24 * time.Hour)
	if keys, _ := l.fill("run/again", 1000); keys > 0 {
		t.Errorf("a day later, the cause could add %d keys", keys)
	}
}

func TestRestoreKeepsQuotasUnlessTheBackupHasSome(t *testing.T) {
	for _, inBackup := range []string{"", "theirs/"} {
		l, other := newLimited(t, 0), newLimited(t, 0)
		l.must(command.SetQuota([]byte("ours/"), 100, 1))
		other.must(sized("ours/a", 1000))
		if inBackup != "" {
			other.must(command.SetQuota([]byte(inBackup), 0, 1))
		}
		var file bytes.Buffer
		snapshot := other.Snapshot()
		defer snapshot.Release()
		if _, err := snapshot.WriteTo(&file); err != nil {
			t.Fatal(err)
		}
		l.must(command.StageBackup(1, 0, file.Bytes()))
		backup, err := l.restoreBackup(command.RestoreBackup(1, uint64(file.Len()), false), nil)
		if err != nil {
			t.Fatal(err)
		}
		quotas, used := backup.Quotas()
		if len(quotas) != 1 || quotas[0].Prefix != cmp.Or(inBackup, "ours/") || (used[0].Keys == 1) != (inBackup == "") {
			t.Errorf("with %q in the backup: got %v, which use %v", inBackup, quotas, used)
		}
		l.State = backup
		l.must(marked("ours/a", 1000, false)) // although the prefix is far beyond its quota
	}
}

// Without Kubernetes, or with the reserve turned off, one prefix can use the whole quota.
func TestNoReserve(t *testing.T) {
	for _, kubernetes := range []bool{false, true} {
		l := newLimited(t, 1<<20)
		if kubernetes {
			l.must(sized("compact_rev_key", 1))
			l.must(command.Configure(&pb.Settings{ReservePercent: new(uint64(0))}))
		}
		l.must(sized("a/1", 1<<20-1000))
		if err := l.try(sized("a/2", 1000)); !errors.Is(err, ErrFull) {
			t.Errorf("got %v, want %v", err, ErrFull)
		}
	}
}

// The accounts equal the index after any change, and a state from a snapshot makes the same decisions.
func TestQuotasAgainstIndexAndSnapshot(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 1))
	a := newLimited(t, 40_000)
	a.bulkFrom = 8
	a.must(command.Configure(&pb.Settings{ReservePercent: new(uint64(50))}))
	b := a
	a.step = 10 * time.Minute
	name := func(parts int) (key []byte) {
		for range parts {
			key = append(key, "abc"[r.IntN(3)], "//x"[r.IntN(3)])
		}
		return key
	}
	refused, reserved := 0, 0
	for step := range 2000 {
		var c *pb.Command
		switch p, n := Prefix(string(name(1+r.IntN(2)))), r.IntN(100); {
		case n < 2:
			c = command.SetQuota([]byte(p.From), uint64(r.IntN(2)*8000), uint64(r.IntN(2)*30))
		case n < 3:
			c = command.Write(command.DeleteRange([]byte(p.From), []byte(p.To)))
		case n < 6:
			c = command.GrantLease(time.Minute)
		case n < 9:
			c = command.RevokeLease(a.LastID()-uint64(r.IntN(3)), 0)
		case n < 20:
			c = command.Write(command.Delete(name(3)), command.Put(name(3), nil))
		default:
			c = sized(string(name(3)), r.IntN(400))
		}
		err := a.try(c)
		if b != a && fmt.Sprint(b.try(c)) != fmt.Sprint(err) || a.Summary() != b.Summary() {
			t.Fatalf("step %d: the restored state differs", step)
		}
		if e, ok := errors.AsType[*PrefixFullError](err); ok && e.ClusterQuota > 0 {
			reserved++
		} else if ok {
			refused++
		}
		quotas, used := a.Quotas()
		for i, q := range quotas {
			if want := a.space.live.usage(Prefix(q.Prefix)); used[i] != want {
				t.Fatalf("step %d: %q uses %v, and the index has %v", step, q.Prefix, used[i], want)
			}
		}
		for group, u := range a.accounts.groups {
			if want := a.groupUsage(group); *u != want {
				t.Fatalf("step %d: %q uses %v, and the index has %v", step, group, *u, want)
			}
		}
		if step%100 == 0 {
			var file bytes.Buffer
			snapshot := a.Snapshot()
			_, err := snapshot.WriteTo(&file)
			snapshot.Release()
			restored, readErr := Restore(&file)
			if err = errors.Join(err, readErr); err != nil {
				t.Fatal(err)
			}
			b = &limited{State: restored, t: t, now: a.now, step: a.step}
		}
	}
	if refused == 0 || reserved == 0 {
		t.Errorf("quotas refused %d writes, and the reserve %d", refused, reserved)
	}
}

func TestUsage(t *testing.T) {
	l := newLimited(t, 0)
	for _, key := range []string{"/registry/health", "/registry/pods/a/1", "/registry/pods/b/1", "/registry/pods/b/2", "flat"} {
		l.must(sized(key, 100))
	}
	l.now = l.now.Add(time.Hour)
	for i := range 600 {
		l.must(sized(fmt.Sprint("/registry/example.com/widgets/", i), 1000))
	}
	parts := func(r UsageReport) (all []string) {
		for _, p := range r.Parts {
			all = append(all, fmt.Sprintf("%s %d %.0f", p.Prefix, p.Keys, p.Writes))
		}
		return all
	}
	top := l.Usage(UsageQuery{Now: l.now})
	want := []string{"/registry/example.com/widgets/ 600 10", "/registry/pods/ 3 0", "/registry/health 1 0", "flat 1 0"}
	if !slices.Equal(parts(top), want) || top.Total.Bytes != int64(l.Size()) || top.Partial || top.Estimated || top.Total.Growth < 10_000 {
		t.Errorf("got %q in %+v", parts(top), top.Total)
	}
	if got := parts(l.Usage(UsageQuery{Prefix: "/registry/pods/", Now: l.now})); !slices.Equal(got, []string{"/registry/pods/b/ 2 0", "/registry/pods/a/ 1 0"}) {
		t.Errorf("one level deeper: got %q", got)
	}
	if later := l.Usage(UsageQuery{Now: l.now.Add(2 * time.Minute)}); later.Total.Writes != 0 {
		t.Errorf("two minutes later: %+v", later.Total)
	}
}

// Among more parts than a report can list, it finds the largest and the busiest.
func TestUsageOfManyParts(t *testing.T) {
	l := newLimited(t, 0)
	for i := range 20_000 {
		l.must(sized(fmt.Sprintf("k%05d", i), 10))
	}
	l.must(sized("large/1", 50_000))
	l.now = l.now.Add(time.Hour)
	for range 20_000 {
		l.must(sized("m/busy", 1))
	}
	r := l.Usage(UsageQuery{Now: l.now})
	busy := slices.IndexFunc(r.Parts, func(p PrefixUsage) bool { return p.Prefix == "m/" })
	if !r.Partial || !r.Estimated || r.Parts[0].Prefix != "large/" || busy < 0 || int(r.Parts[busy].Writes) != 333 {
		t.Errorf("got %+v first, and the busy prefix at %d", r.Parts[0], busy)
	}
}

func BenchmarkUsage(b *testing.B) {
	l := newLimited(b, 0)
	for i := range 3_000_000 {
		l.must(sized(fmt.Sprintf("%x/%d", mix(uint64(i), 1)%100_000, i), 10))
	}
	for b.Loop() {
		l.Usage(UsageQuery{Now: l.now})
	}
}
