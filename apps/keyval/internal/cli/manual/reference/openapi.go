package reference

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/forkbikash/keyval/core/fsm"
	"github.com/forkbikash/keyval/core/setting"
	"github.com/forkbikash/keyval/storage/bytesize"
)

// spec is the part of openapi.json that the pages show.
type spec struct {
	Paths      ordered[ordered[operation]]
	Components struct {
		Schemas    map[string]*schema
		Parameters map[string]parameter
		Headers    ordered[parameter]
	}
}

type operation struct {
	Summary, Description string
	Parameters           []parameter
	RequestBody          body
	Responses            ordered[body]
}

type parameter struct {
	Ref                   string `json:"$ref"`
	Name, In, Description string
	Required              bool
	Schema                *schema
}

type body struct {
	Ref         string `json:"$ref"`
	Description string
	Content     ordered[struct{ Schema *schema }]
}

type schema struct {
	Ref                 string `json:"$ref"`
	Description, Format string
	Type                any // one name, or several
	Enum                []any
	Const, Default      any
	Minimum, Maximum    *uint64
	Required            []string
	Properties          ordered[*schema]
	Items               *schema
	AllOf, OneOf        []*schema
}

// ordered is a JSON object that keeps the order of its members.
type ordered[T any] []member[T]

type member[T any] struct {
	name  string
	value T
}

func (o *ordered[T]) UnmarshalJSON(text []byte) error {
	d := json.NewDecoder(bytes.NewReader(text))
	_, err := d.Token()
	for err == nil && d.More() {
		var m member[T]
		name, _ := d.Token() // the caller has checked the syntax
		m.name, _ = name.(string)
		err = d.Decode(&m.value)
		*o = append(*o, m)
	}
	return err
}

func (g *generator) readSpec() *spec {
	var s spec
	g.errs = append(g.errs, json.Unmarshal(g.read("core/httpapi/openapi.json"), &s))
	return &s
}

func (g *generator) settings(s *spec) {
	p := g.newPage("settings.md", "Cluster settings")
	p.printf("Settings are replicated: one change applies to all members, without a restart. " +
		"[`keyval settings`](commands/settings.md) and [`/settings`](http.md#get-settings) show and change them. " +
		"With authentication, a change needs the `settings` permission. A single node is configured with [flags](flags.md).")
	p.printf("```sh\nkeyval settings max_value_bytes=4MiB remove_silent_after_seconds=12h\n```")
	defaults := fsm.New().Settings().ProtoReflect()
	fields, described := defaults.Descriptor().Fields(), s.Components.Schemas["Settings"].Properties
	if fields.Len() != len(described) {
		g.failf("there are %d settings, and openapi.json has %d", fields.Len(), len(described))
	}
	var rows [][]string
	for _, m := range described {
		field := fields.ByTextName(m.name)
		if field == nil || m.value.Description == "" || m.value.Minimum == nil {
			g.failf("the setting %s in openapi.json does not exist, or lacks a description or a minimum", m.name)
			continue
		}
		limit := " or more"
		if m.value.Maximum != nil {
			limit = " to " + settingValue(m.name, *m.value.Maximum)
		}
		initial := cmp.Or(setting.Named(m.name).Founding, defaults.Get(field).Uint())
		rows = append(rows, []string{link(code(m.name), m.name), settingValue(m.name, initial), settingValue(m.name, *m.value.Minimum) + limit})
	}
	p.table([]string{"setting", "default", "range"}, rows)
	for _, m := range described {
		p.printf("## %s\n\n%s", m.name, p.text(m.value.Description))
	}
}

func settingValue(name string, value uint64) string {
	if strings.HasSuffix(name, "_bytes") && value > 0 && value%1024 == 0 {
		return bytesize.Format(int64(value))
	}
	text := strconv.FormatUint(value, 10)
	for i := len(text) - 3; i > 0; i -= 3 {
		text = text[:i] + "," + text[i:]
	}
	return text
}

func (g *generator) http(s *spec) {
	p := g.newPage("http.md", "HTTP calls")
	p.printf("Every call of the HTTP API, from [openapi.json](../../core/httpapi/openapi.json), which each node serves at `/openapi.json`. " +
		"The [guide](../api.md) has examples, and [error codes](errors.md) have their own page. " +
		"Every `GET` also supports `HEAD`.")
	var rows [][]string
	for _, at := range s.Paths {
		for _, op := range at.value {
			call := strings.ToUpper(op.name) + " " + at.name
			rows = append(rows, []string{link(code(call), call), p.text(op.value.Summary)})
		}
	}
	p.table([]string{"call", "purpose"}, rows)

	p.printf("## Calls")
	headers := map[string][]string{}
	for _, at := range s.Paths {
		for _, op := range at.value {
			p.printf("### %s %s", strings.ToUpper(op.name), at.name)
			p.operation(s, op.value, headers)
		}
	}
	p.printf("## Request headers")
	p.table([]string{"header", "description"}, slices.SortedFunc(maps.Values(headers), slices.Compare))
	p.printf("## Response headers")
	rows = nil
	for _, h := range s.Components.Headers {
		rows = append(rows, []string{code(h.name), p.text(h.value.Description)})
	}
	p.table([]string{"header", "description"}, rows)

	p.printf("## Objects")
	for _, name := range slices.Sorted(maps.Keys(s.Components.Schemas)) {
		object := s.Components.Schemas[name]
		p.printf("### %s", name)
		if object.Description != "" {
			p.printf("%s", p.text(object.Description))
		}
		for _, part := range object.AllOf {
			p.printf("It also has the fields of %s.", part.kind())
		}
		p.table(fieldsHead, p.fields("", object))
	}
}

// operation describes a call, and adds the rows for its request headers to headers.
func (p *page) operation(s *spec, op operation, headers map[string][]string) {
	p.printf("%s", strings.TrimSpace(p.sentence(op.Summary)+" "+p.text(op.Description)))
	var rows [][]string
	var names, facts, failures []string
	for _, param := range op.Parameters {
		if param.Ref != "" {
			param = s.Components.Parameters[path.Base(param.Ref)]
		}
		if param.In == "header" {
			names, headers[param.Name] = append(names, param.Name), []string{code(param.Name), p.text(param.Description)}
			continue
		}
		if param.In == "path" {
			param.Name = "{" + param.Name + "}"
		}
		rows = append(rows, []string{code(param.Name), param.Schema.summary(param.Required), p.text(param.Description)})
	}
	p.table([]string{"parameter", "type", "description"}, rows)
	if names != nil {
		facts = append(facts, "- "+link("Headers", "Request headers")+": "+codes(names))
	}
	rows = nil
	describe := func(label string, b body) {
		var kinds []string
		for _, c := range b.Content {
			if c.name != "application/json" || c.value.Schema == nil {
				kinds = append(kinds, code(c.name))
				continue
			}
			kinds, rows = append(kinds, c.value.Schema.kind()), append(rows, p.fields("", c.value.Schema)...)
		}
		text := p.text(b.Description)
		if kinds != nil {
			text = strings.Join(kinds, " or ") + ". " + text
		}
		facts = append(facts, strings.TrimSpace("- "+label+": "+text))
	}
	if op.RequestBody.Content != nil {
		describe("Body", op.RequestBody)
	}
	for _, r := range op.Responses {
		if r.value.Ref != "" {
			failures = append(failures, r.name)
		} else {
			describe("Response "+r.name, r.value)
		}
	}
	p.printf("%s\n- [Errors](errors.md): %s", strings.Join(facts, "\n"), strings.Join(failures, ", "))
	p.table(fieldsHead, rows)
}

var fieldsHead = []string{"field", "type", "description"}

// fields returns a row for each field of an object, and of the unnamed objects within it.
func (p *page) fields(prefix string, s *schema) (rows [][]string) {
	for _, m := range s.Properties {
		rows = append(rows, []string{code(prefix + m.name), m.value.summary(slices.Contains(s.Required, m.name)), p.text(m.value.Description)})
		rows = append(rows, p.fields(prefix+m.name+".", m.value)...)
		if m.value.Items != nil {
			rows = append(rows, p.fields(prefix+m.name+"[].", m.value.Items)...)
		}
	}
	return rows
}

// summary returns the type of a value, and its constraints.
func (s *schema) summary(required bool) string {
	text := s.kind()
	if s.Minimum != nil && s.Maximum != nil {
		text += fmt.Sprintf(", %d to %d", *s.Minimum, *s.Maximum)
	}
	if s.Default != nil {
		text += fmt.Sprintf(", default %v", s.Default)
	}
	if required {
		text += ", required"
	}
	return text
}

func (s *schema) kind() string {
	var choices []string
	switch {
	case s.Ref != "":
		return link(path.Base(s.Ref), path.Base(s.Ref))
	case s.Const != nil:
		return code(fmt.Sprint(s.Const))
	case s.Items != nil:
		return "array of " + s.Items.kind()
	}
	for _, value := range s.Enum {
		choices = append(choices, code(fmt.Sprint(value)))
	}
	for _, one := range slices.Concat(s.OneOf, s.AllOf) {
		choices = append(choices, one.kind())
	}
	if s.Type == "string" && s.Format != "" {
		return s.Format
	}
	return cmp.Or(strings.Join(choices, " or "), strings.Join(strings.Fields(strings.Trim(fmt.Sprint(s.Type), "[]")), " or "))
}
