package server

import (
	"context"
	"fmt"
	"strconv"
	"time"

	"github.com/forkbikash/keyval/core/command"
	"github.com/forkbikash/keyval/core/tick"
)

// parseMaxFormat accepts formats that this release lacks, because the setting outlives a return from a
// later release.
func parseMaxFormat(to *uint32) func(string) error {
	return func(s string) error {
		n, err := strconv.ParseUint(s, 10, 8)
		switch {
		case err != nil:
			return fmt.Errorf("must be the format of the release to return to; this release has %d", command.Version)
		case n < command.OldestWritten:
			return fmt.Errorf("this release writes no format below %d: remove the setting, and see CHANGELOG.md", command.OldestWritten)
		}
		*to = uint32(n)
		return nil
	}
}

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
