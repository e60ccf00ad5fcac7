package recording

import (
	"encoding/json"
	"fmt"
	"reflect"
	"testing"
	"testing/synctest"
	"time"
)

// decode reads an event as a page does.
func decode(t *testing.T, e Event) (kind string, at float64, data any) {
	t.Helper()
	var head struct {
		Kind string          `json:"kind"`
		At   float64         `json:"at"`
		Data json.RawMessage `json:"data"`
	}
	if err := json.Unmarshal(e.JSON, &head); err != nil {
		t.Fatal(err)
	}
	to := map[string]any{"picture": new(Picture), "setup": new(Setup), "node": new(Node), "log": new(Log), "cuts": new([]Cut), "message": new(Message), "request": new(Request)}[head.Kind]
	if err := json.Unmarshal(head.Data, to); err != nil {
		t.Fatalf("%s: %v", head.Kind, err)
	}
	return head.Kind, head.At, reflect.ValueOf(to).Elem().Interface()
}

// asText formats pictures for comparison, ignoring the difference between nil and empty.
func asText(p Picture) string { return fmt.Sprintf("%+v", p) }

func play(r *Recorder, turn int) {
	r.Add(Node{ID: "n1", Up: true, Term: uint64(turn)})
	r.Add(Log{Node: "n1", First: uint64(max(1, turn-100)), From: uint64(turn), Entries: []Entry{{Index: uint64(turn), Text: "a = b"}}})
	r.Add(Message{Call: uint64(turn), From: "n1", To: "n2", Travels: 5})
	r.Add(Request{ID: uint64(turn), State: "done"})
	r.Add([]Cut{{"n1", "n2"}})
	time.Sleep(2 * time.Millisecond)
}

// A late reader, which starts at the oldest retained event, must see what the others see.
func TestLateReadersSeeTheSamePicture(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := New()
		r.Add(Setup{Nodes: []string{"n1", "n2"}})
		for turn := 1; turn <= 3000; turn++ {
			play(r, turn)
		}
		events, _ := r.After(0)
		if len(events) > maxKept+keyframeEvery || len(events) < maxKept/2 {
			t.Errorf("%d events are kept, want about %d", len(events), maxKept)
		}
		if events[0].Seq == 1 {
			t.Error("the oldest events were never forgotten")
		}
		var seen Picture
		for i, e := range events {
			kind, at, data := decode(t, e)
			if kind != "picture" {
				seen.apply(at, data)
				continue
			}
			whole, _ := data.(Picture)
			seen.removeArrived(at)
			if i > 0 && asText(seen) != asText(whole) {
				t.Fatalf("event %d, a keyframe:\ngot  %s\nwant %s", e.Seq, asText(whole), asText(seen))
			}
			seen = whole
		}
		seen.removeArrived(r.Now())
		r.View(func(p *Picture) {
			if asText(seen) != asText(*p) {
				t.Errorf("in the end:\ngot  %s\nwant %s", asText(seen), asText(*p))
			}
		})
	})
}

func TestAfterSignalsNewEvents(t *testing.T) {
	r := New()
	events, more := r.After(0)
	if len(events) != 0 {
		t.Fatalf("a new recording has %d events", len(events))
	}
	r.Add(Setup{})
	select {
	case <-more:
	default:
		t.Fatal("an event arrived without a notification")
	}
	events, _ = r.After(0)
	if last := events[len(events)-1].Seq; len(events) != 2 || last != 2 {
		t.Errorf("got %d events up to %d, want a keyframe and a setup", len(events), last)
	}
	if events, _ = r.After(2); len(events) != 0 {
		t.Errorf("there are %d events after the last", len(events))
	}
}

func TestLogChanges(t *testing.T) {
	var p Picture
	entry := func(index, term uint64) Entry { return Entry{Index: index, Term: term} }
	for _, c := range []struct {
		name   string
		change Log
		want   []Entry
	}{
		{"new entries", Log{First: 1, From: 1, Entries: []Entry{entry(1, 1), entry(2, 1), entry(3, 1)}}, []Entry{entry(1, 1), entry(2, 1), entry(3, 1)}},
		{"an end is taken back", Log{First: 1, From: 3}, []Entry{entry(1, 1), entry(2, 1)}},
		{"another leader's", Log{First: 1, From: 2, Entries: []Entry{entry(2, 2)}}, []Entry{entry(1, 1), entry(2, 2)}},
		{"a snapshot has the first", Log{First: 2, From: 3}, []Entry{entry(2, 2)}},
	} {
		p.apply(0, c.change)
		if got := p.Logs[0].Entries; !reflect.DeepEqual(got, c.want) {
			t.Errorf("%s: got %v, want %v", c.name, got, c.want)
		}
	}
}
