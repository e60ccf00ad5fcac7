package jsoncheck_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/forkbikash/keyval/core/jsoncheck"
)

func TestCheckRefuses(t *testing.T) {
	for name, c := range map[string]struct {
		text   string
		offset int
		says   string
	}{
		"nothing":             {"", 0, "ends too early"},
		"cut short":           {`{"a":[1`, 7, "closing bracket"},
		"more after it":       {`{} {}`, 3, "data after"},
		"invalid UTF-8":       {"[\"caf\xe9\"]", 5, "UTF-8"},
		"invalid UTF-8 name":  {"{\"\xe9\":1}", 2, "UTF-8"},
		"half a pair":         {`["\ud83d"]`, 2, "surrogate"},
		"unquoted name":       {`{a:1}`, 1, "double quotes"},
		"name like a literal": {`{target:1}`, 2, "double quotes"},
		"trailing comma":      {`[1, ]`, 2, "trailing comma"},
		"comment":             {"// a\n{}", 0, `unexpected "//"`},
		"nested too deeply":   {strings.Repeat("[", 40), 16, "too deeply"},
	} {
		t.Run(name, func(t *testing.T) {
			var wrong *jsoncheck.SyntaxError
			if err := jsoncheck.Check([]byte(c.text)); !errors.As(err, &wrong) || wrong.Offset != c.offset || !strings.Contains(wrong.Reason, c.says) {
				t.Errorf("got %v, want an error at byte %d with %q", err, c.offset, c.says)
			}
		})
	}
	var twice *jsoncheck.DuplicateError
	if err := jsoncheck.Check([]byte(`[{"key":"1",` + "\n" + ` "KEY":"2"}]`)); !errors.As(err, &twice) || twice.Name != "key" || twice.Offset != 19 {
		t.Errorf("got %v, want an error about key at byte 19", err)
	} else if line := jsoncheck.LineOf([]byte("[{\"key\":\"1\",\n \"KEY\":\"2\"}]"), err); line != 2 {
		t.Errorf("it is in line %d, want 2", line)
	}
	deep := []byte(strings.Repeat(`{"success":[{"op":"txn","txn":`+"\n", 5) + `{"success":[`)
	if err := jsoncheck.Check(deep); !errors.As(err, new(*jsoncheck.NestingError)) || jsoncheck.LineOf(deep, err) != 6 {
		t.Errorf("got %v in line %d, want an error about nesting in line 6", err, jsoncheck.LineOf(deep, err))
	}
	many := "{"
	for c := 'a'; c <= 'z'; c++ {
		many += `"` + string(c) + `":1,`
	}
	if err := jsoncheck.Check([]byte(many)); !errors.Is(err, jsoncheck.ErrTooManyFields) {
		t.Errorf("got %v, want %v", err, jsoncheck.ErrTooManyFields)
	}
}

func TestLine(t *testing.T) {
	text := []byte("a\nb\r\nc\rd")
	for offset, want := range map[int]int{0: 1, 1: 1, 2: 2, 5: 3, 7: 4, 99: 4} {
		if got := jsoncheck.Line(text, offset); got != want {
			t.Errorf("byte %d is in line %d, want %d", offset, got, want)
		}
	}
}

func TestMeasure(t *testing.T) {
	for text, want := range map[string]jsoncheck.Size{
		`{ }`:                         {},
		`{"a":[ ],"b":{}}`:            {Fields: 2},
		`[{},[1, 2],{"a":"b"}]`:       {Elements: 5, Fields: 1},
		`["[,:{","\",\"","\\",",,,"]`: {Elements: 4},
		`["open`:                      {Elements: 1},
	} {
		if got := jsoncheck.Measure([]byte(text)); got != want {
			t.Errorf("%s: got %+v, want %+v", text, got, want)
		}
	}
}
