package raftguard

import (
	"bytes"
	"errors"
	"log/slog"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
)

// Raft's values are readable in every log format.
func TestLoggerInJSON(t *testing.T) {
	var out bytes.Buffer
	log := Logger(slog.New(slog.NewJSONHandler(&out, nil)))
	log.Info("entering state", "node", raft.Follower, "error", errors.New("broken"), "n", 3,
		"what", hclog.Fmt("%d of %d", 1, 2))
	for _, want := range []string{`"node":"Follower"`, `"error":"broken"`, `"n":3`, `"what":"1 of 2"`} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("got %s, want it to have %s", out.String(), want)
		}
	}
}

func TestNoWarningWhileASnapshotIsWritten(t *testing.T) {
	var out bytes.Buffer
	log := Logger(slog.New(slog.NewTextHandler(&out, &slog.HandlerOptions{Level: slog.LevelWarn})))
	store, err := raft.NewFileSnapshotStoreWithLogger(t.TempDir(), 1, log)
	if err != nil {
		t.Fatal(err)
	}
	sink, err := store.Create(raft.SnapshotVersionMax, 1, 1, raft.Configuration{}, 1, nil)
	if err != nil {
		t.Fatal(err)
	}
	_, err = store.List()
	if err := errors.Join(err, sink.Cancel()); err != nil || out.Len() > 0 {
		t.Errorf("got %v and the log %q, want neither", err, out.String())
	}
}

func TestRoutineMessagesAreNotWarnings(t *testing.T) {
	const election = "heartbeat timeout reached, starting election"
	for _, c := range []struct {
		msg  string
		args []any
		want string
	}{
		{election, []any{"last-leader-id", raft.ServerID("")}, "DEBUG"},
		{election, []any{"last-leader-id", raft.ServerID("node0")}, "WARN"},
		{"failed to get previous log", []any{"error", raft.ErrLogNotFound}, "DEBUG"},
		{"failed to get previous log", []any{"error", errors.New("input/output error")}, "WARN"},
		{"appendEntries rejected, sending older logs", nil, "DEBUG"},
		{"no known peers, aborting election", nil, "INFO"},
	} {
		var out bytes.Buffer
		Logger(slog.New(slog.NewTextHandler(&out, &slog.HandlerOptions{Level: slog.LevelDebug}))).Warn(c.msg, c.args...)
		if !strings.Contains(out.String(), "level="+c.want) {
			t.Errorf("got %q, want level %s", out.String(), c.want)
		}
	}
}

func TestOnlyAnUneventfulStartIsQuiet(t *testing.T) {
	for _, lost := range []raft.ServerID{"", "node0"} {
		var out bytes.Buffer
		log := Logger(slog.New(slog.NewTextHandler(&out, nil)))
		log.Info("entering follower state")
		log.Warn("heartbeat timeout reached, starting election", "last-leader-id", lost)
		log.Info("election won")
		log.Info("entering leader state")
		if got, want := strings.Count(out.String(), "\n"), map[raft.ServerID]int{"node0": 3}[lost]; got != want {
			t.Errorf("after losing the leader %q: got %q, want %d lines", lost, out.String(), want)
		}
		if log.Info("entering follower state"); !strings.Contains(out.String(), "entering follower state") {
			t.Errorf("got %q, want the step-down of a leader", out.String())
		}
	}
}
