package server

import (
	"context"
	"fmt"
	"strconv"
	"time"

	"github.com/forkbikash/keyval/core/command"
	"github.com/forkbikash/keyval/core/tick"
)

// oldestHeldFormat is the lowest value of -max-format. Releases before it cannot read the marker and the
// snapshot files of this one, whatever the format of the entries.
const oldestHeldFormat = 9

// etcdFormat is the first format with etcd's rules for users and compactions.
const etcdFormat = 10

// parseMaxFormat accepts formats that this release lacks, because the setting outlives a return from a
// later release.
func parseMaxFormat(to *uint32) func(string) error {
	return func(s string) error {
		n, err := strconv.ParseUint(s, 10, 8)
		if err != nil || n < oldestHeldFormat {
			return fmt.Errorf("must be the format of the release to return to, at least %d; this release has %d", oldestHeldFormat, command.Version)
		}
		*to = uint32(n)
		return nil
	}
}

// holdsBelow reports whether the node keeps its cluster from using format.
func (c Config) holdsBelow(format uint32) bool { return c.MaxFormat != 0 && c.MaxFormat < format }

// logFormatHold logs whether -max-format has its effect, as soon as the node knows.
func (s *server) logFormatHold(ctx context.Context) {
	limit := s.cfg.MaxFormat
	if !s.cfg.holdsBelow(command.Version) {
		if limit != 0 {
			s.log.Info("-max-format has no effect, because this release has no newer format", "max_format", limit, "newest", command.Version)
		}
		return
	}
	for logged := false; ; {
		recorded := !logged && s.node.CaughtUp() && s.node.Recorded()
		if format := s.node.MinVersion(); format > limit {
			s.log.Warn("the data is already newer than -max-format, and a format is never lowered: a release with that format cannot start on it",
				"max_format", limit, "format", format)
			return
		}
		if recorded {
			s.log.Info("holding the cluster's format: to complete the upgrade, restart each node without -max-format", "max_format", limit, "newest", command.Version)
			logged = true
		}
		if !tick.Wait(ctx, time.Second) {
			return
		}
	}
}
