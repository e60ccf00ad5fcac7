package interchange

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/forkbikash/keyval/client/api/strictjson"
)

// document reads all JSON formats. It detects the format at the first key.
type document struct {
	in     jsonInput
	asked  Format // FormatAuto to detect it
	format Format // FormatAuto until it is known
	index  bool   // lists yield a key for each element
	notes  *notes
	item   func(Item, int) error
	listed bool // the records are elements of an array
	empty  emptyKeys
	// paths holds the keys and the nested objects of FormatJSON. Records can repeat a key, as in
	// concatenated files: the last one wins.
	paths   seenKeys
	records int  // how many were valid
	bare    bool // the last record has only a key and a value
}

// String describes the format detected so far.
func (d *document) String() string {
	switch d.format {
	case FormatKeyval:
		return "JSON objects with a key and a value"
	case FormatEtcd:
		return "an etcd export"
	case FormatConsul:
		return "a Consul export"
	case FormatJSON:
		return "a JSON object of keys and values"
	}
	return "JSON without keys"
}

func (d *document) read() error {
	for {
		c, err := d.in.space()
		if err != nil {
			return err
		}
		if end, err := d.in.ended(); end || err != nil {
			if d.asked == FormatAuto && d.records == 1 && d.bare && !d.listed {
				d.notes.add(`warning: read "key" and "value" as one record` + useJSON)
			}
			return cmp.Or(err, d.empty.refusal())
		}
		switch c {
		case '[':
			err = d.advise(d.in.list(']', d.element), "; if the array does not list keys and values, "+storeWhole)
		case '{':
			err = d.advise(d.object(), useJSON)
		case ',':
			err = refusef(d.in.lines.now(), "unexpected comma between two objects: remove it, or put all objects in brackets")
		default:
			var text []byte
			var line int
			if text, line, err = d.in.value(); err == nil {
				err = refusef(line, "expected a JSON object or array, not %s", shortened(string(text)))
			}
		}
		if err != nil {
			return err
		}
	}
}

// hasRemedy matches an error that names a flag to use.
var hasRemedy = regexp.MustCompile(` -(format|encoding|file)\b`)

// advise adds a remedy to an error before the first record, when the detected format may be wrong.
func (d *document) advise(err error, remedy string) error {
	wrong, ok := errors.AsType[*Error](err)
	guessed := d.asked == FormatAuto && d.format != FormatJSON && d.records == 0
	if ok && guessed && !hasRemedy.MatchString(wrong.Reason) {
		return refusef(wrong.Line, "%s%s", wrong.Reason, remedy)
	}
	return err
}

// element reads an object in a top-level array.
func (d *document) element() error {
	c, err := d.in.space()
	if err != nil {
		return err
	}
	if c == '{' && d.format == FormatJSON {
		return d.object()
	}
	d.listed = true
	return d.record()
}

// record reads an object that represents one key and its value.
func (d *document) record() error {
	text, line, err := d.in.value()
	if err != nil {
		return err
	}
	return d.take(text, line)
}

func (d *document) take(text []byte, line int) error {
	item, err := d.itemOf(text)
	var wrong *fieldError
	if errors.As(err, &wrong) {
		return refusef(line+strictjson.Line(text, wrong.offset)-1, "%s", wrong.reason)
	}
	if err != nil {
		return jsonError(text, line, err)
	}
	d.records++
	if d.format == FormatEtcd && d.asked != FormatEtcd {
		return d.empty.pass(item, line, d.item)
	}
	return d.item(item, line)
}

func (d *document) itemOf(text []byte) (Item, error) {
	fields, err := strictjson.Fields(text)
	if err != nil {
		return Item{}, err
	}
	if d.format == FormatAuto {
		if d.format, err = recordFormat(fields, d.listed); err != nil {
			return Item{}, err
		}
	}
	if err := onlyFields(fields, d.format); err != nil {
		return Item{}, err
	}
	d.bare = d.format == FormatKeyval && len(fields) == 2
	switch d.format {
	case FormatEtcd:
		return etcdItem(fields)
	case FormatConsul:
		return consulItem(fields, d.notes)
	}
	return keyvalItem(fields)
}

// object reads a top-level object: a single record, a map of keys to values, or a response from
// etcd or a node. The names of its fields determine which.
func (d *document) object() error {
	start, err := d.in.Peek(512)
	if ignoreEOF(err) != nil {
		return err
	}
	if d.format == FormatAuto {
		if buffered, _ := d.in.Peek(d.in.Buffered()); isMap(buffered) { // it reads nothing, so it cannot fail
			d.format = FormatJSON
		}
	}
	if d.format != FormatJSON && beginsRecord(start) {
		return d.record()
	}
	var seen []string
	first, wrapped := true, false
	err = d.in.list('}', func() error {
		name, line, err := d.in.name()
		if err != nil {
			return err
		}
		c, err := d.in.space()
		if err != nil {
			return err
		}
		if first {
			first, wrapped = false, d.format != FormatJSON && (isEnvelope(name, c) || retypedListing.Match(start))
		}
		if !wrapped {
			return d.pair(name, line, &seen)
		}
		if slices.Contains(seen, name) {
			return refusef(line, "duplicate field %q", name)
		}
		seen = append(seen, name)
		return d.envelope(name, c, line)
	})
	if wrapped && d.format == FormatAuto {
		d.notes.add("skipped an object that looks like a listing without keys" + useJSON)
	}
	return err
}

// envelopeFields lists the fields of a response from etcd or GET /keys.
var envelopeFields = []string{"header", "count", "more", "revision", "cursor", "kvs", "items"}

// isMap reports whether the object that text begins with can be neither a record nor a response, even
// if it begins like one, as with "version": 3. The text may end before the object does.
func isMap(text []byte) (is bool) {
	decoder := json.NewDecoder(bytes.NewReader(text))
	for _, err := decoder.Token(); err == nil && decoder.More(); err = decoder.Decode(new(json.RawMessage)) {
		token, _ := decoder.Token() // the parser reports errors
		name, ok := token.(string)
		if !ok {
			return is
		}
		if slices.Contains([]string{"key", "value", "kvs", "items"}, strings.ToLower(name)) {
			return false
		}
		is = is || !slices.Contains(envelopeFields, name)
	}
	// Even a response without keys has a revision.
	object := text[:decoder.InputOffset()]
	end, _ := decoder.Token()
	return is || end == json.Delim('}') && bytes.ContainsRune(object, ':') && !bytes.Contains(object, []byte(`"revision"`))
}

// pair reads the value of key in a map of keys to values.
func (d *document) pair(key string, line int, recordFields *[]string) error {
	if d.format != FormatAuto && d.format != FormatJSON {
		return refusef(line, "unexpected field %s in %s", shortened(key), d)
	}
	d.format = FormatJSON
	if folded := strings.ToLower(key); d.asked != FormatJSON && (folded == "key" || folded == "value") {
		if *recordFields = append(*recordFields, folded); len(*recordFields) == 2 {
			return refusef(line, `"key" and "value" could be two keys or one record: use -format json or -format keyval`)
		}
	}
	_, err := d.field(path{}, key, line)
	return err
}

// field reads the value of a name in an object. A nested object yields a key for each of its fields.
// It returns a hash of all those keys and values.
func (d *document) field(parent path, name string, line int) (hash uint64, _ error) {
	at, err := parent.child(name, line)
	if err != nil {
		return 0, err
	}
	c, err := d.in.space()
	if err != nil {
		return 0, err
	}
	item, parts := Item{Key: at.key}, 0
	part := func(name string, line int) error {
		h, err := d.field(at, name, line)
		hash, parts = hash+h, parts+1
		return err
	}
	switch {
	case c == '{':
		item.Value = emptyObject(d.index)
		err = d.in.list('}', func() error {
			name, line, err := d.in.name()
			if err != nil {
				return err
			}
			return part(name, line)
		})
	case c == '[' && d.index:
		d.notes.lists.add(at.key, true)
		err = d.in.list(']', func() error { return part(strconv.Itoa(parts), d.in.lines.now()) })
	default:
		item.Value, err = d.in.leaf()
	}
	if err != nil {
		return 0, err
	}
	isKey := parts == 0 && !(c == '[' && d.index) && c != 'n'
	if isKey {
		hash = hashOf(item)
	}
	switch again, err := d.paths.add(at.key, hash, line); {
	case again || err != nil:
		return hash, err
	case isKey:
		return hash, d.item(item, line)
	case c == 'n':
		d.notes.addNull(at.key, d.index)
	}
	return hash, nil
}

// retypedListing matches the start of a GET /keys response whose revision another program has
// turned into a string or null.
var retypedListing = regexp.MustCompile(`^\{\s*"revision"\s*:\s*("[0-9]*"|null)\s*,\s*"items"\s*:\s*\[`)

// isEnvelope reports whether an object whose first field is name, with a value that starts with c,
// is a response from etcd or GET /keys that wraps a list of keys.
func isEnvelope(name string, c byte) bool {
	switch name {
	case "header":
		return c == '{'
	case "kvs", "items":
		return c == '['
	case "count", "revision":
		return c >= '0' && c <= '9'
	case "more":
		return c == 't' || c == 'f'
	}
	return false
}

// envelope reads one field of such a response.
func (d *document) envelope(name string, c byte, line int) error {
	format := FormatAuto
	switch name {
	case "kvs":
		format = FormatEtcd
	case "items":
		format = FormatKeyval
	}
	if format != FormatAuto && c == '[' {
		if d.format != FormatAuto && d.format != format {
			return refusef(line, "%q belongs to the format %s, but earlier input or -format selects %s", name, format, d.format)
		}
		d.format, d.listed = format, true
		return d.in.list(']', d.record)
	}
	if !slices.Contains(envelopeFields, name) {
		return refusef(line, "unknown field %q", name)
	}
	text, line, err := d.in.value()
	if err != nil {
		return err
	}
	if err := strictjson.Check(text); err != nil {
		return jsonError(text, line, err)
	}
	if name == "more" && string(text) == "true" || name == "cursor" && string(text) != `""` {
		d.notes.add("the file holds a partial listing: the source has more keys")
		d.notes.partial = true
	}
	return nil
}

// jsonInput splits JSON text into values, holding only one in memory at a time.
type jsonInput struct{ *input }

// space skips white space, and returns the byte that comes next, 0 at the end.
func (in jsonInput) space() (byte, error) {
	for {
		c, err := in.peek()
		if err != nil || c != ' ' && c != '\t' && c != '\r' && c != '\n' {
			return c, err
		}
		if _, _, err := in.next(); err != nil {
			return 0, err
		}
	}
}

// value reads the text of one value and returns the line on which it starts. The caller must
// validate the text.
func (in jsonInput) value() (text []byte, line int, err error) {
	if _, err := in.space(); err != nil {
		return nil, 0, err
	}
	line = in.lines.now()
	var v valueEnd
	for !v.ended {
		if _, err := in.peek(); err != nil {
			return nil, 0, err
		}
		chunk, err := in.Peek(in.Buffered())
		if err != nil || len(chunk) == 0 {
			return text, line, err // truncated: validation reports it
		}
		n := v.find(chunk)
		text = append(text, chunk[:n]...)
		if len(text) > maxItem {
			return nil, 0, refusef(line, "the value is larger than any cluster can store")
		}
		if err := in.pass(n); err != nil {
			return nil, 0, err
		}
	}
	return text, line, nil
}

// leaf reads a value, and returns the contents of a string, or else its text without white space.
func (in jsonInput) leaf() ([]byte, error) {
	text, line, err := in.value()
	if err != nil {
		return nil, err
	}
	if p := strictjson.NewParser(text); p.Peek() == '"' {
		value, err := p.String("")
		return value, jsonError(text, line, err)
	}
	// strictjson's limits suit requests, not arbitrary arrays. Compact reports no offset.
	if wrong, ok := errors.AsType[*json.SyntaxError](json.Unmarshal(text, new(json.RawMessage))); ok {
		return nil, refusef(line+strictjson.Line(text, max(0, int(wrong.Offset)-1))-1, "invalid JSON: %v: correct it, or %s", wrong, storeWhole)
	}
	var b bytes.Buffer
	err = json.Compact(&b, text)
	return b.Bytes(), err
}

// valueEnd finds where a JSON value ends.
type valueEnd struct {
	depth              int
	quoted, escaped    bool
	bare, begun, ended bool // bare: a number or a literal
}

// find returns how many bytes of chunk belong to the value.
func (v *valueEnd) find(chunk []byte) int {
	for i, c := range chunk {
		switch {
		case v.escaped:
			v.escaped = false
		case v.quoted:
			v.escaped = c == '\\'
			v.quoted = c != '"'
			v.ended = !v.quoted && v.depth == 0
		case c == '"' && !v.bare:
			v.quoted = true
		case c == '{' || c == '[':
			v.depth++
		case v.depth > 0:
			if c == '}' || c == ']' {
				v.depth--
				v.ended = v.depth == 0
			}
		case v.begun && strings.IndexByte(" \t\r\n,:]}", c) >= 0:
			v.ended = true
			return i
		default:
			v.bare = true
		}
		v.begun = true
		if v.ended {
			return i + 1
		}
	}
	return len(chunk)
}

// list calls one for each element of an array or object. The opening bracket must be the next byte.
func (in jsonInput) list(end byte, one func() error) error {
	if _, _, err := in.next(); err != nil {
		return err
	}
	for {
		c, err := in.space()
		if err != nil {
			return err
		}
		if c == end {
			break
		}
		if err := one(); err != nil {
			return err
		}
		if c, err = in.space(); err != nil {
			return err
		}
		if c == end {
			break
		}
		if c != ',' {
			return refusef(in.lines.now(), "expected a comma or a closing bracket")
		}
		if _, _, err = in.next(); err != nil {
			return err
		}
	}
	_, _, err := in.next()
	return err
}

// name reads a field name and the colon after it.
func (in jsonInput) name() (name string, line int, err error) {
	text, line, err := in.value()
	if err != nil {
		return "", 0, err
	}
	p := strictjson.NewParser(text)
	b, err := p.String("expected a name in double quotes")
	if err != nil {
		return "", 0, jsonError(text, line, err)
	}
	c, err := in.space()
	if err != nil {
		return "", 0, err
	}
	if c != ':' {
		return "", 0, refusef(in.lines.now(), "a colon was expected")
	}
	_, _, err = in.next()
	return string(b), line, err
}

// jsonError converts an error in text, which starts on the given line of the file, to an [Error].
func jsonError(text []byte, line int, err error) error {
	if err == nil {
		return nil
	}
	return refusef(line+strictjson.LineOf(text, err)-1, "%s", strings.TrimPrefix(err.Error(), "json: "))
}
