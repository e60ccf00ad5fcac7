package server

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"math"
	"os"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/KimMachineGun/automemlimit/memlimit"

	"github.com/forkbikash/keyval/apps/keyval/datadir"
	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/storage/bytesize"
)

const (
	// usualMemory is what bodies and answers under way may take, in bytes.
	usualMemory = 128 << 20
	// memoryShare of a limit is what they may take where that is less.
	memoryShare = 8

	// Of a limit on open files, a quarter and some more are for the log, snapshots and the
	// other nodes.
	filesKept = 64
)

// resources are what the process may use, as its surroundings say.
type resources struct {
	memory int64 // for bodies and answers under way
	conns  int   // of HTTP
}

// findResources also has garbage collected in time to stay below the limit of a container,
// unless GOMEMLIMIT says something else.
func findResources(log *slog.Logger) resources {
	limit := debug.SetMemoryLimit(-1)
	if os.Getenv("GOMEMLIMIT") == "" {
		if container, err := memlimit.FromCgroup(); err == nil && container < math.MaxInt64 {
			limit = int64(container) / 10 * 9 // the rest is for what Go does not count
			debug.SetMemoryLimit(limit)
			log.Info("garbage is collected in time for the container's limit of memory", "limit_bytes", container)
		}
	}
	limit = min(limit, memoryOfProcess())
	return resources{memory: min(usualMemory, limit/memoryShare), conns: connsWithin(openFiles())}
}

// connsWithin is how many of so many open files may be connections of HTTP.
func connsWithin(files uint64) int {
	files = min(files, math.MaxInt32)
	return int(max(files/4*3, filesKept+files/8) - filesKept)
}

const (
	// usualPercent is Go's own: before it is collected, garbage takes as much memory as
	// what lives.
	usualPercent = 100
	// smallHeap is how much may live until garbage is held to less, in bytes.
	smallHeap = 64 << 20
)

// garbagePercent is how much garbage there may be beside what lives, which is in bytes.
// Garbage grows with the square root of that, where the time that collections take and
// the memory that they save are in balance (Kirisame et al., Optimal heap limits for
// reducing browser memory use, 2022).
func garbagePercent(live, small float64) int {
	return int(usualPercent * math.Sqrt(small/max(live, small)))
}

// pacer sets the percentage anew after each collection.
type pacer struct {
	small float64 // see smallHeap

	mu      sync.Mutex
	stopped bool
}

// paceGarbage bounds the garbage of a large state until stop is called, unless GOGC in
// the environment says how much there may be.
func paceGarbage(small float64) (stop func()) {
	if os.Getenv("GOGC") != "" {
		return func() {}
	}
	p := &pacer{small: small}
	p.pace()
	return func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.stopped = true
		debug.SetGCPercent(usualPercent)
	}
}

func (p *pacer) pace() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.stopped {
		return
	}
	live := []metrics.Sample{{Name: "/gc/heap/live:bytes"}}
	metrics.Read(live)
	debug.SetGCPercent(garbagePercent(float64(live[0].Value.Uint64()), p.small))
	// Nothing refers to the struct, so the next collection cleans it up.
	runtime.AddCleanup(&struct{ *pacer }{p}, (*pacer).pace, p)
}

const (
	usageInterval = 5 * time.Second

	// nearly is the part of a limit, in percent, from which on somebody should know.
	nearly = 90
)

// diskUse is how many bytes the log and the snapshots take. To know it is to walk their
// directories, so it is measured once an interval and not at each request.
type diskUse struct {
	log, snapshots atomic.Uint64
	newest         atomic.Pointer[newestSnapshot]
}

func (u *diskUse) measure(d *datadir.Dir) {
	if d != nil {
		u.log.Store(sizeOf(d.LogDir()))
		u.snapshots.Store(sizeOf(d.SnapshotsDir()))
	}
}

// sizeOf is 0 for what cannot be read, which is an error where it is needed.
func sizeOf(dir string) uint64 {
	size, _ := datadir.Size(dir)
	return uint64(max(size, 0))
}

// usage is what GET /status tells of what the node takes.
func (s *server) usage() *api.Usage {
	state := s.node.Status()
	u := &api.Usage{
		StateBytes: state.StateBytes, QuotaBytes: state.QuotaBytes, HistoryBytes: state.HistoryBytes,
		LogBytes: s.disk.log.Load(), SnapshotBytes: s.disk.snapshots.Load(),
		OpenFiles: filesInUse(),
	}
	if most := openFiles(); most < math.MaxInt32 {
		u.OpenFilesLimit = most
	}
	if d := s.id.dir; d != nil {
		u.FreeBytes = datadir.Free(d.LogDir())
		if free := datadir.Free(d.SnapshotsDir()); free != nil && (u.FreeBytes == nil || *free < *u.FreeBytes) {
			u.FreeBytes = free
		}
	}
	u.Warnings = slices.Sorted(maps.Values(shortages(u)))
	return u
}

// shortages says what runs out, by what it is.
func shortages(u *api.Usage) map[string]string {
	short := make(map[string]string)
	switch used := 100 * float64(u.StateBytes) / float64(u.QuotaBytes); {
	case u.QuotaBytes == 0 || used < nearly:
	case used >= 99.9:
		short["quota"] = fmt.Sprintf("the quota of %s is used up: writes that add something are refused; delete keys, or raise quota_bytes with PATCH /settings",
			sizeText(u.QuotaBytes))
	default:
		short["quota"] = fmt.Sprintf("%.0f %% of the quota of %s are used: delete keys, or raise quota_bytes with PATCH /settings", used, sizeText(u.QuotaBytes))
	}
	if needed := datadir.Needed(u.SnapshotBytes); u.FreeBytes != nil && *u.FreeBytes < needed {
		short["disk"] = fmt.Sprintf("the disk of the data directory has %s left, and the log and the next snapshot may need %s: make room, for a node whose disk is full ends",
			sizeText(*u.FreeBytes), sizeText(needed))
	}
	if u.OpenFilesLimit > 0 && u.OpenFiles >= u.OpenFilesLimit*nearly/100 {
		short["files"] = fmt.Sprintf("%d of %d files are open, connections counted: raise the limit (LimitNOFILE, ulimit -n)", u.OpenFiles, u.OpenFilesLimit)
	}
	return short
}

func sizeText(n uint64) string { return bytesize.Format(int64(min(n, math.MaxInt64))) }

// watchUsage logs once when something runs out, and once when there is enough again.
func (s *server) watchUsage(ctx context.Context) {
	var known map[string]string
	tick := time.NewTicker(usageInterval)
	defer tick.Stop()
	for {
		s.disk.measure(s.id.dir)
		s.seeSnapshots()
		now := shortages(s.usage())
		for what, why := range now {
			if known[what] == "" {
				s.log.Warn("something runs out", "what", what, "reason", why)
			}
		}
		for what := range known {
			if now[what] == "" {
				s.log.Info("there is enough again", "what", what)
			}
		}
		known = now
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
	}
}
