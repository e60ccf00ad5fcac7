package interchange

import (
	"bytes"
	"encoding/json/jsontext"
	"errors"
	"io"
	"slices"
	"strconv"
	"strings"

	"github.com/forkbikash/keyval/apps/keyval/internal/base/lazyregexp"
)

// document reads all JSON formats. It detects the format at the first key.
type document struct {
	in     *jsonInput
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
	records int              // how many were valid
	bare    bool             // the last record has only a key and a value
	ahead   jsontext.Decoder // for beginsRecord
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
		kind, line, err := d.in.peek()
		switch {
		case errors.Is(err, io.EOF):
			if d.asked == FormatAuto && d.records == 1 && d.bare && !d.listed {
				d.notes.add(`warning: read "key" and "value" as one record` + useJSON)
			}
			return d.empty.refusal()
		case err != nil:
		case kind == '[':
			err = d.advise(d.in.list(d.element), "; if the array does not list keys and values, "+storeWhole)
		case kind == '{':
			err = d.advise(d.object(), useJSON)
		default:
			var text jsontext.Value
			if text, err = d.in.value(); err == nil {
				err = refusef(line, "expected a JSON object or array, not %s", shortened(string(text)))
			}
		}
		if err != nil {
			return err
		}
	}
}

// hasRemedy matches an error that names a flag to use.
var hasRemedy = lazyregexp.New(` -(format|encoding|file)\b`)

// advise adds a remedy to an error before the first record, when the detected format may be wrong.
func (d *document) advise(err error, remedy string) error {
	wrong, ok := errors.AsType[*Error](err)
	guessed := d.asked == FormatAuto && d.format != FormatJSON && d.records == 0
	if ok && guessed && !hasRemedy().MatchString(wrong.Reason) {
		return refusef(wrong.Line, "%s%s", wrong.Reason, remedy)
	}
	return err
}

// element reads an object in a top-level array.
func (d *document) element() error {
	if d.in.PeekKind() == '{' && d.format == FormatJSON {
		return d.object()
	}
	d.listed = true
	return d.record()
}

// record reads an object that represents one key and its value.
func (d *document) record() error {
	fields, line, err := d.in.fields()
	if err != nil {
		return err
	}
	item, err := d.itemOf(fields)
	if wrong, ok := errors.AsType[*Error](err); ok {
		return wrong
	} else if err != nil {
		return refusef(line, "%v", err)
	}
	d.records++
	if d.format == FormatEtcd && d.asked != FormatEtcd {
		return d.empty.pass(item, line, d.item)
	}
	return d.item(item, line)
}

func (d *document) itemOf(fields []field) (_ Item, err error) {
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
	_, line, err := d.in.peek()
	if err != nil {
		return err
	}
	if d.format == FormatAuto && isMap(d.in.lookAhead(sampleSize)) {
		d.format = FormatJSON
	}
	start := d.in.lookAhead(512)
	if d.format != FormatJSON && d.beginsRecord(start) {
		return d.record()
	}
	var seen []string
	first, wrapped, retyped, records := true, false, retypedListing().Match(start), d.records
	err = d.in.list(func() error {
		name, line, err := d.in.name()
		if err != nil {
			return err
		}
		c, _, err := d.in.peek()
		if err != nil {
			return err
		}
		if first {
			first, wrapped = false, d.format != FormatJSON && (isEnvelope(name, c) || retyped)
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
	switch {
	case err != nil || !wrapped || d.records > records || d.asked != FormatAuto:
	case !isListing(seen):
		return refusef(line, "the object has no records, and is no listing of keyval or etcd%s", useJSON)
	case d.format == FormatAuto:
		d.notes.add("skipped an object that looks like a listing without keys" + useJSON)
	}
	return err
}

// isListing reports whether an object has the fields that a response of GET /keys or of etcd has even without keys.
func isListing(fields []string) bool {
	if slices.Contains(fields, "items") {
		return slices.Contains(fields, "revision")
	}
	return slices.Contains(fields, "header")
}

// envelopeFields lists the fields of a response from etcd or GET /keys.
var envelopeFields = []string{"header", "count", "more", "revision", "cursor", "kvs", "items"}

// isMap reports whether the object that text begins with can be neither a record nor a response, even
// if it begins like one, as with "version": 3. The text may end before the object does.
func isMap(text []byte) (is bool) {
	decoder := jsontext.NewDecoder(bytes.NewBuffer(text), lenient)
	for _, err := decoder.ReadToken(); err == nil && decoder.PeekKind() == '"'; err = decoder.SkipValue() {
		token, err := decoder.ReadToken()
		if err != nil { // the parser reports it
			return is
		}
		name := token.String()
		if slices.Contains([]string{"key", "value", "kvs", "items"}, strings.ToLower(name)) {
			return false
		}
		is = is || !slices.Contains(envelopeFields, name)
	}
	// Even a response without keys has a revision.
	object := text[:decoder.InputOffset()]
	ended := decoder.StackDepth() == 1 && decoder.PeekKind() == '}'
	return is || ended && bytes.ContainsRune(object, ':') && !bytes.Contains(object, []byte(`"revision"`))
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
	c, _, err := d.in.peek()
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
		err = d.in.list(func() error {
			name, line, err := d.in.name()
			if err != nil {
				return err
			}
			return part(name, line)
		})
	case c == '[' && d.index:
		d.notes.lists.add(at.key, true)
		err = d.in.list(func() error {
			_, line, err := d.in.peek()
			if err != nil {
				return err
			}
			return part(strconv.Itoa(parts), line)
		})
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
var retypedListing = lazyregexp.New(`^\{\s*"revision"\s*:\s*("[0-9]*"|null)\s*,\s*"items"\s*:\s*\[`)

// isEnvelope reports whether an object whose first field is name, with a value of the kind c,
// is a response from etcd or GET /keys that wraps a list of keys.
func isEnvelope(name string, c jsontext.Kind) bool {
	switch name {
	case "header":
		return c == '{'
	case "kvs", "items":
		return c == '['
	case "count", "revision":
		return c == '0'
	case "more":
		return c == 't' || c == 'f'
	}
	return false
}

// envelope reads one field of such a response.
func (d *document) envelope(name string, c jsontext.Kind, line int) error {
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
		return d.in.list(d.record)
	}
	if !slices.Contains(envelopeFields, name) {
		return refusef(line, "unknown field %q", name)
	}
	text, err := d.in.checkedValue()
	if err != nil {
		return err
	}
	if name == "more" && string(text) == "true" || name == "cursor" && string(text) != `""` {
		d.notes.add("the file holds a partial listing: the source has more keys")
		d.notes.partial = true
	}
	return nil
}
