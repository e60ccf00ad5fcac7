package interchange

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
)

func TestNestedFiles(t *testing.T) {
	for name, tt := range map[string]struct{ file, want string }{
		"scalars.json":  {`{"a":1.10,"b":true,"c":null,"d":12345678901234567890,"e":"\u00fc"}`, "a=1.10|b=true|d=12345678901234567890|e=ü|"},
		"objects.json":  {`{"db":{"key":"k","value":{"":1},"Key":{}}}`, "db/key=k|db/value/=1|db/Key={}|"},
		"arrays.json":   {"{\"a\": [1.10, \"<x y>\",\n {\"b\": 1, \"B\": []}]}", `a=[1.10,"<x y>",{"b":1,"B":[]}]|`},
		"version.json":  {`{"version":3,"db":{"key":1}}`, "version=3|db/key=1|"},
		"header.json":   {`{"header":{"title":"a"},"footer":"b"}`, "header/title=a|footer=b|"},
		"scalars.yaml":  {"a: 1.10\nb: 010\nno: no\nd:\ne: ~\nf: 'it''s' # x\n1.0: 2026-01-02\n", "a=1.10|b=010|no=no|f=it's|1.0=2026-01-02|"},
		"blocks.yaml":   {"a: |\r\n  x\r\n  y\r\nb: >-\r\n  x\r\n  y\r\n", "a=x\ny\n|b=x y|"},
		"objects.yaml":  {"a:\n  b: {c: 1}\n  d: {}\n", "a/b/c=1|a/d={}|"},
		"arrays.yaml":   {"a: [1.10, 010, no, true, '1', !!str 2, ~, <b>, {z: 1, y: []}]", `a=[1.10,"010","no",true,"1","2",null,"<b>",{"z":1,"y":[]}]|`},
		"aliases.yaml":  {"a: &a {b: &n 1}\nc: *a\nd: [*n, {<<: *a}]\n", `a/b=1|c/b=1|d=[1,{"b":1}]|`},
		"merges.yaml":   {"a:\n  <<: [{b: {x: 1}, c: 1}, {c: 2, d: 2}]\n  b: {y: 3}\n", "a/b/y=3|a/c=1|a/d=2|"},
		"markers.yaml":  {"%YAML 1.2\n---\na: 1\n---\n# the end\n", "a=1|"},
		"names.yaml":    {"a: &a b\n*a : 1\n'<<': 2\n", "a=b|b=1|<<=2|"},
		"braces.yaml":   {"{a: 1}", "a=1|"},
		"empty.yaml":    {"--- {}", ""},
		"quoted.yaml":   {`{"a": b}`, "a=b|"},
		"count.json":    {`{"count":5,"header":{"title":"x"}}`, "count=5|header/title=x|"},
		"revision.json": {`{"revision":5,"a":1}`, "revision=5|a=1|"},
		"records.json":  {`{} {"key":"a","value":"1"}`, "a=1|"},
		"comments.env":  {"# host, port\n\n#A=1", ""},
		"comments.csv":  {"key,value\n#a,1\n#b,2\n", "#a=1|#b=2|"},
		"comments.yaml": {"# a: 1\n", ""},
	} {
		if got, _, err := read([]byte(tt.file), Options{Name: name}); err != nil || shown(got) != tt.want {
			t.Errorf("%s: got %q, %v, want %q", name, shown(got), err, tt.want)
		}
	}
}

func TestRejectsNestedFiles(t *testing.T) {
	// Each line refers to the previous one ten times.
	expanding := func(format string) string {
		text := "a0: &a0 {x: y}\n"
		for i := range 30 {
			text += fmt.Sprintf("a%d: &a%[1]d "+format+"\n", i+1, strings.Repeat(fmt.Sprintf("*a%d,", i), 10))
		}
		return text
	}
	nested := func(open, end string) string {
		return strings.Repeat(open, maxDepth+1) + "1" + strings.Repeat(end, maxDepth+1)
	}
	for name, tt := range map[string]struct {
		file string
		line int
		says string
	}{
		"two paths.json":   {"{\"a/b\":1,\"a\":{\n\"b\":2}}", 2, `duplicate key "a/b"`},
		"two objects.json": {"{\"a\":{\"b\":1},\n\"a\":{\"c\":2}}", 2, `duplicate key "a"`},
		"deep.json":        {nested(`{"a":`, "}"), 1, "levels of nesting"},
		"long.json":        {`{"` + strings.Repeat("a", maxPath+1) + `":{"b":1}}`, 1, "longer than"},
		"bad array.json":   {"{\"a\":[1,\n2,\nx]}", 3, "invalid JSON"},
		"bad number.json":  {"{\"a\":\n010}", 2, "invalid JSON"},
		"cut short.json":   {`{"a":{"b":`, 1, "invalid JSON"},
		"items.json":       {`{"items":[1],"a":2}`, 1, "-format json"},
		"array.json":       {`[1]`, 1, storeWhole},
		"records.json":     {`[{"name":"a"},{"name":"b"}]`, 1, storeWhole},
		"two paths.yaml":   {"a/b: 1\na:\n  b: 2\n", 3, `duplicate key "a/b"`},
		"two objects.yaml": {"a: {b: 1}\na: {c: 2}\n", 2, `duplicate key "a"`},
		"in an array.yaml": {"a:\n- b: 1\n  b: 2\n", 3, `duplicate key "b"`},
		"documents.yaml":   {"a: 1\n---\nb: 2\n", 2, "second YAML document"},
		"array.yaml":       {"- a,b\n", 1, storeWhole},
		"null or not.yaml": {"a: ''\na:\n", 2, `duplicate key "a"`},
		"null or not.json": {"{\"a\":null,\n\"a\":\"null\"}", 2, `duplicate key "a"`},
		"tag.yaml":         {"a: 1\nb: !secret db\n", 2, "!secret"},
		"template.yaml":    {"a: 1\nb: {{ x }}\n", 2, "template"},
		"tab.yaml":         {"a:\n\tb: 1\n", 2, "indentation"},
		"cycle.yaml":       {"a: &a\n  <<: *a\n", 2, "*a"},
		"merged text.yaml": {"a: 1\n<<: b\n", 2, "only mappings"},
		"deep.yaml":        {nested("{a: ", "}"), 1, "levels of nesting"},
		"deep array.yaml":  {"a: " + nested("[", "]"), 1, "levels of nesting"},
		"aliases.yaml":     {expanding("[%s]"), 6, "aliases expand"},
		"merges.yaml":      {expanding("{<<: [%s]}"), 6, "aliases expand"},
		"long alias.yaml":  {"a: &a " + strings.Repeat("x", maxExpansion/256) + "\nb: [" + strings.Repeat("*a,", 256) + "]", 2, "aliases expand"},
		"deep item.yaml":   {"a:\n- " + nested("{a: ", "}"), 2, "levels of nesting"},
		"large.yaml":       {"a: " + strings.Repeat("x", maxYAML), 0, "at most 16MiB"},
		"like YAML.json":   {"{a: 1}", 1, "double quotes"},
		"first line.yaml":  {"a: b: c\nd: 1\n", 1, "invalid YAML"},
		"no anchor.yaml":   {"a: 1\r\nb: *c\r\nd: 1\r\n", 2, "unknown anchor"},
		"indented.yaml":    {"a:\n  b: 'x\n    y'\n  c:\n    d: 1\n   e: 2", 6, "indentation"},
		"open quote.yaml":  {"a: 'x\nb: 1\nc: 2\n", 1, "quotes"},
	} {
		_, _, err := read([]byte(tt.file), Options{Name: name})
		if wrong, ok := errors.AsType[*Error](err); !ok || wrong.Line != tt.line || !strings.Contains(wrong.Reason, tt.says) {
			t.Errorf("%s: got %v, want an error in line %d with %q", name, err, tt.line, tt.says)
		}
	}
}

// The advice is given once, and only if the object may have been mistaken for a record or a listing.
func TestAdvisesFormatJSON(t *testing.T) {
	for _, tt := range []struct {
		format Format
		file   string
		want   int
	}{
		{FormatAuto, `{"revision":3}`, 1},
		{FormatAuto, `{"key":"a"}`, 1},
		{FormatAuto, `{"key":"a","value":1}`, 1},
		{FormatKeyval, `{"key":"a","value":1}`, 0},
		{FormatAuto, `{"key":"a","value":"1"}`, 1},
		{FormatKeyval, `{"key":"a","value":"1"}`, 0},
		{FormatAuto, `{"key":"a","value":"1","mod_revision":2}`, 0},
		{FormatAuto, `{"key":"a","value":"1"} {"key":"b","value":"2"}`, 0},
		{FormatAuto, `{"revision":1,"items":[{"key":"a","value":"1"}]}`, 0},
		{FormatAuto, `{"key":"a","value":"1"} {"key":"b","value":1}`, 0},
		{FormatAuto, `{"a":1,"a":2}`, 0},
	} {
		_, r, err := read([]byte(tt.file), Options{Format: tt.format})
		if got := fmt.Sprint(err, r.Notes()); strings.Count(got, useJSON) != tt.want {
			t.Errorf("%s as %s: got %q, want the advice %d times", tt.file, tt.format, got, tt.want)
		}
	}
}

func TestFormatOverridesFileName(t *testing.T) {
	if got, _, err := read([]byte("a: b,c\n"), Options{Name: "a.csv", Format: FormatYAML}); err != nil || shown(got) != "a=b,c|" {
		t.Errorf("got %q, %v, want a=b,c", shown(got), err)
	}
}

func TestNullsHaveNoKey(t *testing.T) {
	for _, tt := range []struct {
		format            Format
		file, want, nulls string
	}{
		{FormatYAML, "a:\nb: 'null'\nc: ~\nd: {e: null}\nf: ''\ng: [~]", "b=null|f=|g=[null]|", "a c d/e"},
		{FormatJSON, `{"a":null,"a":null,"b":"null","d":{"e":null},"g":[null]}`, "b=null|g=[null]|", "a d/e"},
		{"yaml:index", "a: [~, x]", "a/1=x|", "a/0"},
		{"json:index", `{"a":[null,"x"]}`, "a/1=x|", "a/0"},
		{FormatConsul, `[{"Key":"a","Value":null}]`, "a=|", ""},
	} {
		got, r, err := read([]byte(tt.file), Options{Format: tt.format})
		if err != nil || shown(got) != tt.want || strings.Join(r.Nulls(), " ") != tt.nulls {
			t.Errorf("%s: got %q, %v and the nulls %q, want %q and %q", tt.file, shown(got), err, r.Nulls(), tt.want, tt.nulls)
		}
	}
}

func TestElementsOfLists(t *testing.T) {
	const file = `{"a":[],"b":{"c":[1]},"codes":null,"object":{"0":1},"users":null}`
	elements := []string{"p/a/1", "p/a/10/url", "p/b/c/1", "p/users/0/name", "p/users/1"}
	others := []string{"p/a", "p/a/-1", "p/a/01", "p/a/note", "p/a/x/1", "p/ab/1", "p/a1", "p/b/1", "p/codes/404", "p/object/1"}
	stored := slices.Sorted(slices.Values(slices.Concat(elements, others)))
	for format, want := range map[Format][]string{"json:index": elements, "yaml:index": elements, FormatJSON: nil, FormatYAML: nil} {
		_, r, err := read([]byte(file), Options{Format: format})
		if err != nil {
			t.Fatal(err)
		}
		if got := r.Lists().Elements("p/", stored); !slices.Equal(got, want) {
			t.Errorf("%s: got %q, want %q", format, got, want)
		}
	}
}
