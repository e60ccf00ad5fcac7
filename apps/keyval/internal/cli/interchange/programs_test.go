package interchange

import (
	"bytes"
	"errors"
	"io"
	"runtime"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/forkbikash/keyval/client/api"
)

// Each file is read as the program that owns it would read it. A format follows the name after a space.
func TestFilesOfPrograms(t *testing.T) {
	for name, tt := range map[string]struct{ file, want string }{
		"comments.json":        {"// a\r\n/* b\n**/{\"a\"/**/: \"//x\\\"/*\", // c\n\"b\":1/*2*/,\"c\":[1, /* ] */ 2 // d\n]}// e", `a=//x"/*|b=1|c=[1,2]|`},
		"commas.json":          {"{\"a\":[1,{\"b\":\",]\",},],\"c\":{\"d\":1, // e\n},}", `a=[1,{"b":",]"}]|c/d=1|`},
		"records.json":         {`[{"key":"a","value":"1","version":1,},/**/]`, "a=1|"},
		"again.json":           {`{"a":1,"b":{"c":2,"d":3},"a":1,"b":{"d":3,"c":2},"b/c":2}`, "a=1|b/c=2|b/d=3|"},
		"again.yaml":           {"a: &x 1\nb: {c: [2]}\na: *x\nb: {c: [2]}", "a=1|b/c=[2]|"},
		"again.env":            {"A=1\nA='1'\n", "A=1|"},
		"again.properties":     {"a=1\na: 1\n", "a=1|"},
		"a.yml yaml:index":     {"a: [x, {b: [[y]]}]\nc: []\ntls: {}", "a/0=x|a/1/b/0/0=y|tls=|"},
		"a.json json:index":    {`{"a":["x",{"b":[["y"]]}],"c":[],"tls":{}}`, "a/0=x|a/1/b/0/0=y|tls=|"},
		"windows.env":          {"A=\"x\r\ny\\r\"\r\nB='x\r\ny'\r\n", "A=x\ny\r|B=x\ny|"},
		"a.env env:unquoted":   {" # a\r\n\nA='x' # $y \r\n  B==\n", "A='x' # $y |B==|"},
		"labels.csv":           {"key,value\n//a:b,1\n//c:d,2\n", "//a:b=1|//c:d=2|"},
		"url.env":              {"a = https://b\n", "a=https://b|"},
		"a.env.csv":            {"key,value\nA=$b,1\n", "A=$b=1|"},
		"banner.properties":    {"a=1\n#---\n# b\n#---\nb=2\n #---\nc=3\n#----\nd=4", "a=1|b=2|c=3|d=4|"},
		"separator.properties": {"#---\na=1\n#---\n", "a=1|"},
	} {
		file, format, _ := strings.Cut(name, " ")
		got, r, err := read([]byte(tt.file), Options{Name: file, Format: Format(format)})
		if err != nil || shown(got) != tt.want {
			t.Errorf("%s: got %q, %v, want %q", name, shown(got), err, tt.want)
		} else if notes := r.Notes(); len(notes) > 0 {
			t.Errorf("%s: got the notes %q, want none", name, notes)
		}
	}
}

func TestRejectsFilesOfPrograms(t *testing.T) {
	for name, tt := range map[string]struct {
		file string
		line int
		says string
	}{
		"open.json":          {"{\"a\":1}\r\n/* b\r\n*/\r\n/* c\n", 4, "unterminated comment"},
		"line.json":          {"/*\r\n*/{\"a\":1,\n\"a\":2}", 3, "duplicate key"},
		"slash.json":         {`{"a":1/2}`, 1, "invalid JSON"},
		"last slash.json":    {`{"a":1}/`, 1, "expected a JSON object"},
		"only a comma.json":  {`{"a":[,]}`, 1, "invalid JSON"},
		"two commas.json":    {`{"a":[1,,]}`, 1, "invalid JSON"},
		"split number.json":  {`{"a":[1/**/2]}`, 1, "invalid JSON"},
		"fewer fields.json":  {`{"a":{"b":1,"c":2},"a":{"b":1}}`, 1, `duplicate key "a"`},
		"other list.yaml":    {"a: [1, 2]\na: [1, 3]", 2, "duplicate key"},
		".env":               {"A=${B},c\nD=e,f\n", 1, "env:literal"},
		".env.local":         {"A B=c,d\n", 1, "expected NAME=VALUE"},
		"spring.properties":  {"a=1\n# b\n\n#--- \n\nc=2\n", 4, "second document"},
		"spring2.properties": {"a=1\r\n# b\r\n!---\r\nc=2\r\n", 3, "second document"},
		"spring.env":         {"a=1\n#---\nspring.config.activate.on-profile=test\n", 3, "second document"},
		"two lines.env":      {"A=\"b,c\nd,${E}\"\n", 1, "env:literal"},
	} {
		_, _, err := read([]byte(tt.file), Options{Name: name})
		if wrong, ok := errors.AsType[*Error](err); !ok || wrong.Line != tt.line || !strings.Contains(wrong.Reason, tt.says) {
			t.Errorf("%s: got %v, want %q on line %d", name, err, tt.says, tt.line)
		}
	}
}

func TestCommentsSpanReads(t *testing.T) {
	const text = "[1, /* a\n**/ \"\\\"//\", // b\n]/"
	got, err := io.ReadAll(iotest.OneByteReader(withoutComments(newInput(iotest.OneByteReader(strings.NewReader(text))))))
	if want := "[1,  \n \"\\\"//\"  \n]/"; string(got) != want || err != nil {
		t.Errorf("got %q, %v, want %q", got, err, want)
	}
}

func TestEscapesCostLinearMemory(t *testing.T) {
	file := []byte(`A="` + strings.Repeat(`\"x`, 30_000) + `"`)
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	_, _, err := read(file, Options{Format: FormatEnv})
	runtime.ReadMemStats(&after)
	if allocated := after.TotalAlloc - before.TotalAlloc; err != nil || allocated > 50<<20 {
		t.Errorf("reading %d bytes allocated %d, and returned %v", len(file), allocated, err)
	}
}

func TestUnquotedVariables(t *testing.T) {
	padded, longest := " Ann's \"$shop\" # \\ `x` ", strings.Repeat("x", 64<<10-len("A=\n"))
	for value, fits := range map[string]bool{
		"": true, padded: true, longest: true,
		"a\nB=1": false, "a\r": false, "\x00": false, "\xff": false, longest + "x": false,
	} {
		var b bytes.Buffer
		err := unquotedWriter{&b}.Write(api.KeyValue{Key: "A", Value: []byte(value)})
		if fits && b.String() != "A="+value+"\n" || !fits && (b.Len() > 0 || !errors.As(err, new(*Error))) {
			t.Errorf("%.20q: got %.20q and error %v", value, b.String(), err)
		}
	}
}
