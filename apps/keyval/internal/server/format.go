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

// logFormatHold logs what -max-format achieves, once the node knows and whenever the format changes.
func (s *server) logFormatHold(ctx context.Context) {
	limit := s.cfg.MaxFormat
	for logged := uint32(0); limit != 0 && logged < command.Version && tick.Wait(ctx, 250*time.Millisecond); {
		settled := s.node.CaughtUp() && s.node.Recorded()
		format := s.node.MinVersion()
		if format == logged || format <= limit && !settled {
			continue
		}
		logged = format
		switch log := s.log.With("max_format", limit, "format", format); {
		case format > limit:
			log.Warn("the data is already newer than -max-format, and a format is never lowered: a release with that format cannot start on it")
		case format == command.Version:
			log.Info("-max-format has no effect, because this release has no newer format")
		case format < limit:
			log.Warn("-max-format lets the cluster's format rise: to keep a way back, set it to that format before the last node is upgraded")
		default:
			log.Info("holding the cluster's format: to complete the upgrade, restart each node without -max-format")
		}
	}
}
