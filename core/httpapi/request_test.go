package httpapi

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/core/fsm"
)

var testLimits = fsm.New().Limits()

func decoded(body string, l fsm.Limits) (map[string]string, error) {
	mutations, err := decodeWrite([]byte(body), l)
	if err != nil {
		return nil, err
	}
	m := make(map[string]string)
	for _, mutation := range mutations {
		m[string(mutation.GetKey())] = string(mutation.GetPut())
	}
	if len(m) != len(mutations) {
		return nil, errors.New("a key was decoded twice")
	}
	return m, nil
}

func TestDecodeWrite(t *testing.T) {
	for name, c := range map[string]struct {
		body string
		want map[string]string
	}{
		"one":            {`{"user1":"batman"}`, map[string]string{"user1": "batman"}},
		"several, space": {" {\n\"a\" : \"1\" ,\t\"b\":\"2\"}\r\n", map[string]string{"a": "1", "b": "2"}},
		"empty value":    {`{"a":""}`, map[string]string{"a": ""}},
		"escapes":        {`{"\"\\\/\b\f\n\r\t":"x\u0041\u00e9\u20AC\ud83d\ude00y"}`, map[string]string{"\"\\/\b\f\n\r\t": "xAé€😀y"}},
		"NUL":            {`{"\u0000":"\u0000"}`, map[string]string{"\x00": "\x00"}},
		"raw UTF-8":      {`{"é":"😀"}`, map[string]string{"é": "😀"}},
		"U+FFFD itself":  {`{"a":"�\ufffd"}`, map[string]string{"a": "��"}},
		"keys of dots":   {`{"..":"a","a//b/":"b"}`, map[string]string{"..": "a", "a//b/": "b"}},
		"longest key":    {`{"` + strings.Repeat("k", 4096) + `":"v"}`, map[string]string{strings.Repeat("k", 4096): "v"}},
	} {
		t.Run(name, func(t *testing.T) {
			got, err := decoded(c.body, testLimits)
			if err != nil || !maps.Equal(got, c.want) {
				t.Errorf("got %v, %v, want %v", got, err, c.want)
			}
		})
	}
}

func TestDecodeWriteRefuses(t *testing.T) {
	many := new(strings.Builder)
	for i := range 40 {
		fmt.Fprintf(many, `"k%d":"",`, i)
	}
	for name, c := range map[string]struct{ body, code, says string }{
		"empty body":         {``, api.CodeMalformedJSON, "empty"},
		"only space":         {" \n", api.CodeMalformedJSON, "empty"},
		"a word":             {`nonsense`, api.CodeMalformedJSON, "byte 0"},
		"not JSON":           {`user1=batman`, api.CodeMalformedJSON, "byte 0"},
		"single quotes":      {`{'a':'b'}`, api.CodeMalformedJSON, "byte 1"},
		"cut short":          {`{"a":"b"`, api.CodeMalformedJSON, "byte 8"},
		"cut in a string":    {`{"a":"b`, api.CodeMalformedJSON, "ends too early"},
		"cut in an escape":   {`{"a":"\`, api.CodeMalformedJSON, "ends too early"},
		"no colon":           {`{"a" "b"}`, api.CodeMalformedJSON, "':'"},
		"no value":           {`{"a":}`, api.CodeMalformedJSON, "value"},
		"trailing comma":     {`{"a":"b",}`, api.CodeMalformedJSON, "trailing comma"},
		"trailing data":      {`{"a":"b"} x`, api.CodeMalformedJSON, "one object"},
		"two objects":        {`{"a":"b"}{"c":"d"}`, api.CodeMalformedJSON, "one object"},
		"byte order mark":    {"\ufeff{}", api.CodeMalformedJSON, "byte 0"},
		"array":              {`["a","b"]`, api.CodeInvalidType, "an array"},
		"string":             {`"a"`, api.CodeInvalidType, "a string"},
		"null":               {`null`, api.CodeInvalidType, "null"},
		"number value":       {`{"a":1}`, api.CodeInvalidType, `"a" is a number`},
		"negative value":     {`{"a":-1}`, api.CodeInvalidType, "a number"},
		"boolean value":      {`{"a":true}`, api.CodeInvalidType, "a boolean"},
		"null value":         {`{"a":null}`, api.CodeInvalidType, "null"},
		"object value":       {`{"a":{}}`, api.CodeInvalidType, "an object"},
		"array value":        {`{"a":[]}`, api.CodeInvalidType, "an array"},
		"second value wrong": {`{"a":"b","c":2}`, api.CodeInvalidType, `"c"`},
		"number as key":      {`{1:"a"}`, api.CodeMalformedJSON, "must be a string"},
		"duplicate":          {`{"a":"1","a":"2"}`, api.CodeDuplicateKey, `"a"`},
		"duplicate escaped":  {`{"a":"1","\u0061":"2"}`, api.CodeDuplicateKey, `"a"`},
		"duplicate of many":  {`{` + many.String() + `"k3":""}`, api.CodeDuplicateKey, `"k3"`},
		"empty object":       {`{}`, api.CodeEmptyObject, "no keys"},
		"empty key":          {`{"":"a"}`, api.CodeEmptyKey, "one byte"},
		"key too long":       {`{"` + strings.Repeat("k", 4097) + `":"v"}`, api.CodeKeyTooLong, "4096"},
		"value too large":    {`{"a":"` + strings.Repeat("v", 1<<20+1) + `"}`, api.CodeValueTooLarge, "1048576"},
		"invalid UTF-8":      {"{\"a\":\"\xff\"}", api.CodeMalformedJSON, "UTF-8"},
		"invalid UTF-8 key":  {"{\"\xc3\":\"b\"}", api.CodeMalformedJSON, "UTF-8"},
		"encoded surrogate":  {"{\"a\":\"\xed\xa0\x80\"}", api.CodeMalformedJSON, "UTF-8"},
		"lone high":          {`{"a":"\ud83d"}`, api.CodeMalformedJSON, "surrogate"},
		"lone low":           {`{"a":"\ude00"}`, api.CodeMalformedJSON, "surrogate"},
		"high, then other":   {`{"a":"\ud83d\u0041"}`, api.CodeMalformedJSON, "surrogate"},
		"pair reversed":      {`{"a":"\ude00\ud83d"}`, api.CodeMalformedJSON, "surrogate"},
		"short escape":       {`{"a":"\u12"}`, api.CodeMalformedJSON, "invalid escape"},
		"pair cut":           {`{"a":"\ud83d\u"}`, api.CodeMalformedJSON, "surrogate"},
		"unknown escape":     {`{"a":"\x41"}`, api.CodeMalformedJSON, "escape"},
		"raw newline":        {"{\"a\":\"\n\"}", api.CodeMalformedJSON, "control"},
	} {
		t.Run(name, func(t *testing.T) {
			_, err := decodeWrite([]byte(c.body), testLimits)
			var f *failure
			if !errors.As(err, &f) {
				t.Fatalf("got %v, want a failure", err)
			}
			if f.code != c.code || !strings.Contains(f.detail, c.says) || len(f.detail) > 300 {
				t.Errorf("got %s: %s, want %s and %q", f.code, f.detail, c.code, c.says)
			}
		})
	}
}

// encoding/json reads whatever decodeWrite accepts in the same way, and every object of valid
// strings is accepted.
func FuzzDecodeWrite(f *testing.F) {
	for _, seed := range []string{
		`{"a":"b"}`, `{"a":"b","c":"d"}`, `{"a":"\ud83d\ude00"}`, `{"a":"\ud83d"}`, "{\"\xff\":\"\"}",
		`{"a":1}`, `{"a":"b"} `, `{"a":"b"}x`, `{"a":"1","a":"2"}`, `[]`, `{`, `{"a`, `{"a":"\`, `{"a":"\u00`,
	} {
		f.Add(seed)
	}
	l := fsm.Limits{Key: 64, Value: 256}
	f.Fuzz(func(t *testing.T, body string) {
		got, err := decoded(body, l)
		if err == nil {
			var want map[string]string
			if err := json.Unmarshal([]byte(body), &want); err != nil || !maps.Equal(got, want) {
				t.Fatalf("%q: got %q, encoding/json %q, %v", body, got, want, err)
			}
		} else if fail := (*failure)(nil); !errors.As(err, &fail) {
			t.Fatalf("%q: got an error that is no failure: %v", body, err)
		}
		if !utf8.ValidString(body) || len(body) == 0 || len(body) > l.Key {
			return
		}
		text, _ := json.Marshal(map[string]string{body: body})
		if again, err := decoded(string(text), l); err != nil || again[body] != body {
			t.Fatalf("%s: got %q, %v", text, again, err)
		}
	})
}

// A client that sends a large body before it reads the response gets the error, and can reuse its
// connection.
func TestRefusalOfLargeBody(t *testing.T) {
	s := serve(t, newFake("n1"), testOptions{})
	conn, err := net.Dial("tcp", addr(s))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(time.Minute))
	in := newResponses(conn)
	const size = 32 << 20
	for _, target := range []string{"/key/a", "/key/a?ttl=5", "/nothing"} {
		if _, err := io.WriteString(conn, "PUT "+target+" HTTP/1.1\r\nHost: x\r\nContent-Length: 33554432\r\n\r\n"); err != nil {
			t.Fatalf("%s: %v", target, err)
		}
		if n, err := io.CopyN(conn, zeros{}, size); err != nil {
			t.Fatalf("%s: the connection broke after %d bytes: %v", target, n, err)
		}
		resp := in.next(t)
		if body, err := io.ReadAll(resp.Body); err != nil || resp.StatusCode < 400 || !strings.Contains(string(body), `"code"`) {
			t.Errorf("%s: got %s %s, %v", target, resp.Status, body, err)
		}
	}
}

// curl stops sending a body when it gets an error, and waits for the end of the response.
func TestRefusalEndsBeforeBody(t *testing.T) {
	s := serve(t, newFake("n1"), testOptions{})
	conn, err := net.Dial("tcp", addr(s))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(20 * time.Second)) // before the server gives up on the body
	if _, err := io.WriteString(conn, "PUT /key/a HTTP/1.1\r\nHost: x\r\nContent-Length: 33554432\r\n\r\n"); err != nil {
		t.Fatal(err)
	}
	resp := newResponses(conn).next(t)
	if body, err := io.ReadAll(resp.Body); err != nil || resp.StatusCode != http.StatusRequestEntityTooLarge {
		t.Errorf("got %s %s, %v", resp.Status, body, err)
	}
}

type zeros struct{}

func (zeros) Read(p []byte) (int, error) {
	clear(p)
	return len(p), nil
}

func TestJSONWithByteOrderMark(t *testing.T) {
	n := newStateNode()
	run(t, newHandler(n, testOptions{}), []step{
		{"POST", "/key", "", "\ufeff{\"a\":\"1\"}", 200, `{"revision":1}`, ""},
		{"POST", "/txn", "", "\ufeff{\"success\":[{\"op\":\"delete\",\"key\":\"a\"}]}", 200, `{"revision":2,"succeeded":true,"results":[{"op":"delete","deleted":1}]}`, ""},
		{"POST", "/key", "", "\xff\xfe{\x00\"\x00a\x00\"\x00:\x00\"\x001\x00\"\x00}\x00", 400, api.CodeMalformedJSON, ""},
		{"PUT", "/key/a", "", "\ufeff1", 200, `{"revision":3}`, `"3"`},
		{"GET", "/key/a", acceptBytes, "", 200, "\ufeff1", `"3"`},
		{"PUT", "/key/a", "Content-Encoding: identity", "2", 200, `{"revision":4}`, `"4"`},
	})
}

func TestExtraSlashes(t *testing.T) {
	h := newHandler(newFake("n1"), testOptions{})
	for path, meant := range map[string]string{"//key/a//b": "/key/a//b", "/status/": "/status", "//keys//": "/keys"} {
		w := call(h, http.MethodGet, path, "")
		if p := wantProblem(t, w.Code, w.Header(), w.Body.String(), 404, api.CodeNotFound); !strings.HasSuffix(p.Detail, " "+quote(meant)) {
			t.Errorf("%s: %s", path, p.Detail)
		}
	}
}
