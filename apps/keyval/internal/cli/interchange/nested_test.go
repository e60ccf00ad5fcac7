package interchange

import (
	"errors"
	"fmt"
	"strings"
	"testing"
)

func TestNestedFiles(t *testing.T) {
	for name, tt := range map[string]struct{ file, want string }{
		"scalars.json":  {`{"a":1.10,"b":true,"c":null,"d":12345678901234567890,"e":"\u00fc"}`, "a=1.10|b=true|c=null|d=12345678901234567890|e=ü|"},
		"objects.json":  {`{"db":{"key":"k","value":{"":1},"Key":{}}}`, "db/key=k|db/value/=1|db/Key={}|"},
		"arrays.json":   {"{\"a\": [1.10, \"<x y>\",\n {\"b\": 1, \"B\": []}]}", `a=[1.10,"<x y>",{"b":1,"B":[]}]|`},
		"version.json":  {`{"version":3,"db":{"key":1}}`, "version=3|db/key=1|"},
		"header.json":   {`{"header":{"title":"a"},"footer":"b"}`, "header/title=a|footer=b|"},
		"scalars.yaml":  {"a: 1.10\nb: 010\nno: no\nd:\ne: ~\nf: 'it''s' # x\n1.0: 2026-01-02\n", "a=1.10|b=010|no=no|d=|e=~|f=it's|1.0=2026-01-02|"},
		"blocks.yaml":   {"a: |\r\n  x\r\n  y\r\nb: >-\r\n  x\r\n  y\r\n", "a=x\ny\n|b=x y|"},
		"objects.yaml":  {"a:\n  b: {c: 1}\n  d: {}\n", "a/b/c=1|a/d={}|"},
		"arrays.yaml":   {"a: [1.10, 010, no, true, '1', !!str 2, ~, <b>, {z: 1, y: []}]", `a=[1.10,"010","no",true,"1","2",null,"<b>",{"z":1,"y":[]}]|`},
		"aliases.yaml":  {"a: &a {b: &n 1}\nc: *a\nd: [*n, {<<: *a}]\n", `a/b=1|c/b=1|d=[1,{"b":1}]|`},
		"merges.yaml":   {"a:\n  <<: [{b: {x: 1}, c: 1}, {c: 2, d: 2}]\n  b: {y: 3}\n", "a/b/y=3|a/c=1|a/d=2|"},
		"markers.yaml":  {"%YAML 1.2\n---\na: 1\n---\n# the end\n", "a=1|"},
		"names.yaml":    {"a: &a b\n*a : 1\n'<<': 2\n", "a=b|b=1|<<=2|"},
		"braces.yaml":   {"{a: 1}", "a=1|"},
		"empty.yaml":    {"--- {}", ""},
		"record.yaml":   {`{"key":"a","value":"1"}`, "a=1|"},
		"quoted.yaml":   {`{"a": b}`, "a=b|"},
		"count.json":    {`{"count":5,"header":{"title":"x"}}`, "count=5|header/title=x|"},
		"revision.json": {`{"revision":5,"a":1}`, "revision=5|a=1|"},
		"records.json":  {`{} {"key":"a","value":"1"}`, "a=1|"},
		"comments.env":  {"# host, port\n\n#A=1", ""},
		"comments.csv":  {"#a,1\n#b,2\n", "#a=1|#b=2|"},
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
		"like YAML.tsv":    {"a: b\tc\n", 0, "-format tsv or -format yaml"},
		"like YAML.csv":    {"a: b,c\n", 0, "-format csv or -format yaml"},
		"first line.yaml":  {"a: b: c\nd: 1\n", 1, "invalid YAML"},
		"no anchor.yaml":   {"a: 1\r\nb: *c\r\nd: 1\r\n", 2, "unknown anchor"},
		"indented.yaml":    {"a:\n  b: 'x\n    y'\n  c:\n    d: 1\n   e: 2", 6, "indentation"},
		"open quote.yaml":  {"a: 'x\nb: 1\nc: 2\n", 1, "quotes"},
		"comment.ini":      {"# a\n; b\n[c]\nd = 1\n", 3, "sections"},
		"sections.toml":    {"a = 1\n[b]\nc = 2\n", 2, storeWhole},
		"commas.ini":       {"a=1,2\n", 0, storeWhole},
		"quotes.toml":      {"a = \"x\"\nb = \"\"\"y\"\"\"\n", 2, storeWhole},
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

func TestFormatYAMLOverridesDetection(t *testing.T) {
	if got, _, err := read([]byte("a: b,c\n"), Options{Name: "a.csv", Format: FormatYAML}); err != nil || shown(got) != "a=b,c|" {
		t.Errorf("got %q, %v, want a=b,c", shown(got), err)
	}
}
