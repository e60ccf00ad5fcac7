package etcdflags

import (
	"cmp"
	"log/slog"
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/internal/base/cmdline"
	"github.com/forkbikash/keyval/apps/keyval/internal/server"
	"github.com/forkbikash/keyval/core/command/commandpb"
)

// defaultRequestBytes is etcd's default request size limit.
const defaultRequestBytes = 1536 << 10

// ceilings are the highest values of keyval's settings for these flags. etcd has none.
var ceilings = []struct {
	name string
	most uint64
	set  func(*commandpb.Settings, *uint64)
}{
	{"max-request-bytes", 32 << 20, func(s *commandpb.Settings, n *uint64) { s.MaxValueBytes = n }},
	{"max-txn-ops", 1 << 20, func(s *commandpb.Settings, n *uint64) { s.MaxOperations = n }},
}

// limits sets the limits on data, history and connections.
func (g *given) limits(cfg *server.Config) (err error) {
	initial := cfg.Settings // from KEYVAL_INITIAL_QUOTA
	if cfg.Settings, err = g.settings(); err != nil {
		return err
	}
	if cfg.RaiseQuota = cfg.Settings.QuotaBytes != nil; !cfg.RaiseQuota && initial != nil {
		cfg.Settings.QuotaBytes = initial.QuotaBytes
	}
	if cfg.KeepRevisions, err = g.retention(); err != nil {
		return err
	}
	cfg.KeepAge = g.retentionAge()
	if err := g.duration("watch-progress-notify-interval", &cfg.WatchProgress); err != nil {
		return err
	}
	if cfg.EtcdTokenTTL, err = g.tokenTTL(); err != nil {
		return err
	}
	return g.keepalive(cfg)
}

// tokenTTL returns 0 unless the flag is given, because not every client logs in again.
func (g *given) tokenTTL() (time.Duration, error) {
	const etcdsDefault = 300
	if !g.has("auth-token-ttl") {
		return 0, nil
	}
	seconds, err := g.number("auth-token-ttl", math.MaxUint64)
	return time.Duration(min(cmp.Or(seconds, etcdsDefault), math.MaxInt32)) * time.Second, err
}

// settings returns the settings for a cluster that this node creates. In etcd, each member has
// its own.
func (g *given) settings() (*commandpb.Settings, error) {
	s := &commandpb.Settings{MaxValueBytes: new(uint64(defaultRequestBytes))}
	for _, c := range ceilings {
		n, err := g.number(c.name, math.MaxUint64)
		if err != nil {
			return nil, err
		}
		if n > 0 {
			c.set(s, new(min(n, c.most)))
		}
	}
	n, err := strconv.ParseInt(g.get("quota-backend-bytes", "0"), 0, 64)
	if err != nil {
		return nil, g.invalid("quota-backend-bytes", "use a number of bytes, or a negative one for no limit")
	}
	if n != 0 {
		s.QuotaBytes = new(uint64(max(n, 0)))
	}
	return s, nil
}

// retentionAge returns how long a periodic compaction leaves a revision, or 0 for no such compactions.
func (g *given) retentionAge() time.Duration {
	if g.get("auto-compaction-mode", "periodic") != "periodic" {
		return 0
	}
	text := g.text["auto-compaction-retention"]
	if _, err := strconv.Atoi(text); err == nil {
		text += "h"
	}
	age, _ := time.ParseDuration(text) // an invalid one is logged as having no effect
	return max(age, 0)
}

// retention returns how many revisions a compaction leaves, or 0 for no compactions by revision.
func (g *given) retention() (uint64, error) {
	switch g.get("auto-compaction-mode", "periodic") {
	case "periodic":
		return 0, nil
	case "revision":
	default:
		return 0, g.invalid("auto-compaction-mode", "use periodic or revision")
	}
	const name = "auto-compaction-retention"
	if d, err := time.ParseDuration(g.text[name]); err == nil && d >= 0 {
		return uint64(d), nil // etcd, too, takes the nanoseconds for revisions
	}
	return g.number(name, math.MaxInt64)
}

// keepalive sets the intervals of pings. As in etcd, the interval and the timeout count only if
// both are positive.
func (g *given) keepalive(cfg *server.Config) error {
	k := &cfg.Keepalive
	for name, text := range g.text {
		if strings.HasPrefix(name, "grpc-keepalive-") && strings.HasPrefix(text, "-") {
			g.text[name] = "0"
		}
	}
	if err := g.duration("grpc-keepalive-min-time", &k.MinTime); err != nil {
		return err
	}
	if err := g.duration("grpc-keepalive-interval", &k.Interval); err != nil {
		return err
	}
	if err := g.duration("grpc-keepalive-timeout", &k.Timeout); err != nil {
		return err
	}
	if g.has("grpc-keepalive-interval") && k.Interval == 0 || g.has("grpc-keepalive-timeout") && k.Timeout == 0 {
		k.Interval, k.Timeout = 0, 0
	}
	return nil
}

// duration parses a flag, if it is set. A duration below a millisecond is rounded up: configuration
// files count nanoseconds, which their authors may not know.
func (g *given) duration(name string, to *time.Duration) error {
	if !g.has(name) {
		return nil
	}
	if err := cmdline.DurationOrNone(to, time.Nanosecond, 100*365*24*time.Hour)(g.text[name]); err != nil {
		return g.invalid(name, "%w", err)
	}
	if *to > 0 {
		*to = max(*to, time.Millisecond)
	}
	return nil
}

// warnOfLimits logs the flags that promise more than keyval does.
func (g *given) warnOfLimits(log *slog.Logger) {
	for _, c := range ceilings {
		if n, _ := g.number(c.name, math.MaxUint64); n > c.most {
			log.Warn("a flag exceeds keyval's limit, which applies instead: larger requests are refused", "flag", g.label[c.name], "given", n, "limit", c.most)
		}
	}
}
