package strictjson_test

import (
	"encoding/json"
	"errors"
	"strings"
	"testing"

	"github.com/forkbikash/keyval/client/api/strictjson"
)

func TestCheckRefuses(t *testing.T) {
	for name, c := range map[string]struct {
		text   string
		offset int
		says   string
	}{
		"nothing":            {"", 0, "a JSON value was expected"},
		"cut short":          {`{"a":[1`, 7, "closing bracket"},
		"more after it":      {`{} {}`, 3, "more after"},
		"invalid UTF-8":      {"[\"caf\xe9\"]", 5, "UTF-8"},
		"invalid UTF-8 name": {"{\"\xe9\":1}", 2, "UTF-8"},
		"half a pair":        {`["\ud83d"]`, 2, "surrogate"},
		"unquoted name":      {`{a:1}`, 1, "double quotes"},
		"comment":            {"// a\n{}", 0, "a JSON value was expected"},
		"nested too deeply":  {strings.Repeat("[", 40), 16, "too deeply"},
	} {
		t.Run(name, func(t *testing.T) {
			var wrong *strictjson.SyntaxError
			if err := strictjson.Check([]byte(c.text)); !errors.As(err, &wrong) || wrong.Offset != c.offset || !strings.Contains(wrong.Reason, c.says) {
				t.Errorf("got %v, want an error at byte %d with %q", err, c.offset, c.says)
			}
		})
	}
	var twice *strictjson.DuplicateError
	if err := strictjson.Check([]byte(`[{"key":"1",` + "\n" + ` "KEY":"2"}]`)); !errors.As(err, &twice) || twice.Name != "key" || twice.Offset != 14 {
		t.Errorf("got %v, want an error about key at byte 14", err)
	} else if line := strictjson.LineOf([]byte("[{\"key\":\"1\",\n \"KEY\":\"2\"}]"), err); line != 2 {
		t.Errorf("it is in line %d, want 2", line)
	}
	many := "{"
	for c := 'a'; c <= 'z'; c++ {
		many += `"` + string(c) + `":1,`
	}
	if err := strictjson.Check([]byte(many)); !errors.Is(err, strictjson.ErrTooManyFields) {
		t.Errorf("got %v, want %v", err, strictjson.ErrTooManyFields)
	}
}

func TestDecodeRefusesUnknownFields(t *testing.T) {
	var v struct{ Key string }
	if err := strictjson.Decode([]byte(`{"key":"a","kei":"b"}`), &v); err == nil || !strings.Contains(err.Error(), `unknown field "kei"`) {
		t.Errorf("got %v, want an error about kei", err)
	}
}

func TestLine(t *testing.T) {
	text := []byte("a\nb\r\nc\rd")
	for offset, want := range map[int]int{0: 1, 1: 1, 2: 2, 5: 3, 7: 4, 99: 4} {
		if got := strictjson.Line(text, offset); got != want {
			t.Errorf("byte %d is in line %d, want %d", offset, got, want)
		}
	}
}

func TestSplits(t *testing.T) {
	text := []byte(` {"a\n" : [1, {"b":2}] , "c":"d"} `)
	fields, err := strictjson.Fields(text)
	if err != nil || len(fields) != 2 || fields[0].Name != "a\n" || string(fields[0].Value) != `[1, {"b":2}]` || fields[1].Name != "c" || text[fields[1].Offset] != '"' {
		t.Fatalf("got %+v, %v", fields, err)
	}
	var got []string
	err = strictjson.Elements(fields[0].Value, func(element json.RawMessage, at int) error {
		if !strings.HasPrefix(string(fields[0].Value[at:]), string(element)) {
			t.Errorf("%s does not stand at byte %d", element, at)
		}
		got = append(got, string(element))
		return nil
	})
	if err != nil || strings.Join(got, " ") != `1 {"b":2}` {
		t.Errorf("got %q, %v", got, err)
	}
	if _, err := strictjson.Fields([]byte("[]")); err == nil {
		t.Error("an array has fields")
	}
	if err := strictjson.Elements([]byte("{}"), nil); err == nil {
		t.Error("an object has elements")
	}
}

// Accepted input must be valid JSON, with the same parts that encoding/json finds.
func FuzzFields(f *testing.F) {
	for _, text := range []string{`{"a":"b"}`, `{"a":{"b":[1,2,null]},"c":"\ud83d\ude00"}`, "{\"a\":\"\xff\"}", `{"a":1,"A":2}`, `{"a":1e400}`} {
		f.Add([]byte(text))
	}
	f.Fuzz(func(t *testing.T, text []byte) {
		fields, err := strictjson.Fields(text)
		if err != nil {
			return
		}
		var want map[string]json.RawMessage
		if err := json.Unmarshal(text, &want); err != nil || len(want) != len(fields) {
			t.Fatalf("got %+v, want %s, %v", fields, want, err)
		}
		for _, field := range fields {
			if string(want[field.Name]) != string(field.Value) {
				t.Errorf("%q is %s, want %s", field.Name, field.Value, want[field.Name])
			}
		}
	})
}

func TestMeasure(t *testing.T) {
	for text, want := range map[string]strictjson.Size{
		`{ }`:                         {},
		`{"a":[ ],"b":{}}`:            {Fields: 2},
		`[{},[1, 2],{"a":"b"}]`:       {Elements: 5, Fields: 1},
		`["[,:{","\",\"","\\",",,,"]`: {Elements: 4},
		`["open`:                      {Elements: 1},
	} {
		if got := strictjson.Measure([]byte(text)); got != want {
			t.Errorf("%s: got %+v, want %+v", text, got, want)
		}
	}
}
