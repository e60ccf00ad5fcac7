package audit

import (
	"bytes"
	"encoding/json"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

func TestEventFormat(t *testing.T) {
	var out bytes.Buffer
	trail := New(slog.New(NewJSON(&out)).With("node", "node0"))
	trail.Write(Event{
		Kind: Changed, User: "root", From: "127.0.0.1:1", Request: "POST /users", Status: 200,
		Details: slog.AnyValue(json.RawMessage(`{"name":"an\u0000na"}`)),
	})
	trail.Write(Event{Kind: Refused, Node: "node1", Code: "forbidden", Status: 403})
	lines := strings.SplitAfter(out.String(), "\n")
	for i, want := range []string{
		`,"event":"changed","node":"node0","user":"root","from":"127.0.0.1:1","request":"POST /users","status":200,"details":{"name":"an\u0000na"}}`,
		`,"event":"refused","node":"node0","by_node":"node1","status":403,"code":"forbidden"}`,
	} {
		var parsed struct{ Time time.Time }
		if err := json.Unmarshal([]byte(lines[i]), &parsed); err != nil || parsed.Time.Location() != time.UTC {
			t.Errorf("%s: %v, %v", lines[i], parsed, err)
		}
		if !strings.HasPrefix(lines[i], `{"time":"`) || !strings.HasSuffix(lines[i], want+"\n") {
			t.Errorf("it wrote\n%s, want\n%s", lines[i], want)
		}
	}
	var none *Trail
	none.Write(Event{Kind: Changed})
	none.Close()
}

// output is also written to by the summary timer.
type output struct {
	mu   sync.Mutex
	text []byte
}

func (o *output) Write(b []byte) (int, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.text = append(o.text, b...)
	return len(b), nil
}

func (o *output) String() string {
	o.mu.Lock()
	defer o.mu.Unlock()
	return string(o.text)
}

func (o *output) end() string {
	text := o.String()
	return text[max(0, len(text)-200):]
}

// A client that guesses passwords cannot fill the disk, or hide other clients' events or changes.
func TestFloodIsRateLimited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var out output
		trail := New(slog.New(NewJSON(&out)))
		for i := range 1000 {
			trail.Write(Event{Kind: LoginFailed, Code: "unauthorized", From: fmt.Sprintf("192.0.2.1:%d", i+1)})
			trail.Write(Event{Kind: Changed, From: "192.0.2.1:1"})
		}
		trail.Write(Event{Kind: LoginFailed, Code: "unauthorized", From: "192.0.2.2:1"})
		trail.Write(Event{Kind: Refused, Code: "forbidden", From: "192.0.2.1:1"})
		count := func(what string) int { return strings.Count(out.String(), what) }
		if got := [...]int{count(`"login_failed"`), count(`"changed"`), count("192.0.2.2"), count("forbidden")}; got != [...]int{perClient + 1, 1000, 1, 1} {
			t.Errorf("it wrote %d failures, %d changes, %d of another and %d of another kind", got[0], got[1], got[2], got[3])
		}
		synctest.Sleep(summaryAfter + 1)
		if count(`"event":"left_out","code":"unauthorized","count":995}`) != 1 {
			t.Errorf("it does not sum up what was left out: %s", out.end())
		}
		for range perClient + 1 {
			trail.Write(Event{Kind: Refused, Code: "forbidden"})
		}
		trail.Close()
		if count(`"code":"forbidden","count":1}`) != 1 {
			t.Errorf("when it is closed, it ends with %s", out.end())
		}
	})
}
