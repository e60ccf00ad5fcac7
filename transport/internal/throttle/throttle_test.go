package throttle

import (
	"bytes"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"
)

func TestWarningsAreRateLimited(t *testing.T) {
	var log bytes.Buffer
	now := time.Unix(0, 0)
	w := New(slog.New(slog.NewTextHandler(&log, nil)))
	w.now = func() time.Time { return now }

	for range 10 {
		w.Warn("a", "hello")
	}
	w.Warn("b", "hello")
	if got := strings.Count(log.String(), "msg=hello"); got != 2 {
		t.Errorf("two kinds of event made %d lines, want 2", got)
	}
	now = now.Add(quiet)
	w.Warn("a", "hello")
	if got := strings.Count(log.String(), "repeated=9"); got != 1 {
		t.Errorf("the next line does not say that 9 were skipped: %q", log.String())
	}
}

func TestWarningsAreBounded(t *testing.T) {
	var log bytes.Buffer
	now := time.Unix(0, 0)
	w := New(slog.New(slog.NewTextHandler(&log, nil)))
	w.now = func() time.Time { return now }

	for i := range 4 * maxKinds {
		w.Warn(fmt.Sprint("kind ", i), "flood")
	}
	if got, most := len(w.last), maxKinds+1; got > most {
		t.Errorf("%d kinds are remembered, want at most %d", got, most)
	}
	if got, most := strings.Count(log.String(), "msg=flood"), maxKinds+1; got > most {
		t.Errorf("%d lines, want at most %d", got, most)
	}
	now = now.Add(quiet)
	w.Warn("later", "again")
	if strings.Count(log.String(), "msg=again") != 1 {
		t.Error("a new kind of event is not logged after the flood")
	}
}
