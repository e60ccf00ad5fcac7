package raftguard

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"sync/atomic"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
)

// Logger returns a logger for hashicorp/raft components that writes to l, at l's level.
func Logger(l *slog.Logger) hclog.Logger {
	h := hclog.NewInterceptLogger(&hclog.LoggerOptions{Name: "raft", Level: hclog.Off, Output: io.Discard})
	h.RegisterSink(slogSink{l, new(atomic.Bool), new(atomic.Bool)})
	return h
}

type slogSink struct {
	log      *slog.Logger
	electing *atomic.Bool // an election was logged and has had no result yet
	started  *atomic.Bool // the node has led, or has had trouble with an election
}

// perAttempt are the messages that hashicorp/raft repeats for each attempt to reach a member. The
// node logs one line for all of them (silences in core/node).
var perAttempt = map[string]bool{
	"failed to appendEntries to": true, "failed to heartbeat to": true, "failed to contact": true,
	"failed to make requestVote RPC": true, "failed to pipeline appendEntries": true,
	"failed to start pipeline replication to": true,
}

// perElection are the messages that repeat for as long as there is no majority.
var perElection = map[string]bool{
	"heartbeat timeout reached, starting election": true, "entering candidate state": true,
	"Election timeout reached, restarting election": true, "pre-vote campaign failed, waiting for election timeout": true,
}

// perStart are the messages of an uneventful start. The node reports the outcome itself.
var perStart = map[string]bool{
	"initial configuration": true, "entering follower state": true, "heartbeat timeout reached, starting election": true,
	"entering candidate state": true, "pre-vote successful, starting election": true, "election won": true, "entering leader state": true,
}

// uneventful reports whether a message is a step of a start that has had no trouble so far. level is
// the level that it would otherwise have.
func (s slogSink) uneventful(msg string, level slog.Level) bool {
	switch {
	case perElection[msg] && level >= slog.LevelWarn:
		s.started.Store(true)
	case msg == "entering leader state":
		return !s.started.Swap(true)
	}
	return perStart[msg] && !s.started.Load()
}

// partialSnapshot is logged whenever the snapshots are listed while one is being written.
const partialSnapshot = "found temporary snapshot"

// repeated reports whether a message adds nothing new.
func (s slogSink) repeated(msg string) bool {
	switch {
	case msg == "entering leader state" || msg == "entering follower state":
		s.electing.Store(false)
	case msg == "Election timeout reached, restarting election":
		return s.electing.Swap(true)
	case perElection[msg]:
		return s.electing.Load()
	}
	return perAttempt[msg] || msg == partialSnapshot
}

// isCatchingUp reports whether a warning or an error of Raft only means that a follower is behind, as
// every joining node is.
func isCatchingUp(msg string, args []any) bool {
	switch msg {
	case "failed to get log", // a follower needs a snapshot; where it means more, a panic follows
		"failed to get previous log":
		return slices.ContainsFunc(args, func(a any) bool {
			err, is := a.(error)
			return is && errors.Is(err, raft.ErrLogNotFound)
		})
	}
	return msg == "appendEntries rejected, sending older logs"
}

// rejectsAnnouncement reports whether a warning of Raft is the expected answer to an announcement; see
// slowelection.go.
func rejectsAnnouncement(msg string, args []any) bool {
	if msg == "rejecting vote request since our last term is greater" {
		return slices.Contains(args, any(uint64(0)))
	}
	return msg == "rejecting vote request since we have a leader"
}

// isRoutine reports whether a warning of Raft is a normal part of starting or joining.
func isRoutine(msg string, args []any) bool {
	switch msg {
	case "heartbeat timeout reached, starting election": // routine unless a leader was lost
		return slices.Contains(args, any(raft.ServerID("")))
	case "no known peers, aborting election",
		"not part of stable configuration, aborting election":
		return true
	}
	return false
}

func (s slogSink) Accept(name string, level hclog.Level, msg string, args ...any) {
	to := slog.LevelInfo
	switch level {
	case hclog.Trace, hclog.Debug:
		to = slog.LevelDebug
	case hclog.Warn:
		to = slog.LevelWarn
	case hclog.Error:
		to = slog.LevelError
	}
	if isRoutine(msg, args) {
		to = slog.LevelInfo
	}
	if quiet := s.uneventful(msg, to); s.repeated(msg) || quiet || isCatchingUp(msg, args) || rejectsAnnouncement(msg, args) {
		to = slog.LevelDebug
	}
	if !s.log.Enabled(context.Background(), to) {
		return
	}
	attrs := append([]any{"from", name}, args...)
	for i, a := range attrs {
		attrs[i] = plain(a)
	}
	s.log.Log(context.Background(), to, msg, attrs...)
}

// plain converts a value so that every handler can print it. slog's JSON handler prints nothing
// useful for a value that only knows how to format itself.
func plain(value any) any {
	switch v := value.(type) {
	case hclog.Format:
		if len(v) > 0 {
			return fmt.Sprintf(fmt.Sprint(v[0]), v[1:]...)
		}
	case error:
		return value
	case fmt.Stringer:
		return v.String()
	}
	return value
}
