package interchange

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"

	"github.com/forkbikash/keyval/apps/keyval/internal/cli/safejson"
	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/client/api/strictjson"
)

// useJSON is the remedy for an object that was mistaken for a record or a listing.
const useJSON = "; if this is an object of keys and values, use -format json"

// recordFields lists the lowercase field names of a record in each JSON format.
var recordFields = map[Format][]string{
	FormatKeyval: {"key", "value", "create_revision", "mod_revision", "version", "lease", "encoding"},
	FormatEtcd:   {"key", "value", "create_revision", "mod_revision", "version", "lease"},
	FormatConsul: {"key", "value", "flags", "lockindex", "createindex", "modifyindex", "session", "namespace", "partition"},
}

// beginsRecord reports whether an object's first field has the name and type of a record field.
func beginsRecord(text []byte) bool {
	p := strictjson.NewParser(text)
	p.Take('{')
	p.Space()
	name, err := p.String("")
	if err != nil {
		return false
	}
	p.Space()
	p.Take(':')
	p.Space()
	kind := strictjson.Kind(p.Peek())
	switch strings.ToLower(string(name)) {
	case "key", "value":
		return true
	case "create_revision", "mod_revision", "version", "flags", "lockindex", "createindex", "modifyindex":
		return kind == "a number"
	case "encoding":
		_, err := p.String("")
		return err == nil && bytes.HasSuffix(text[:p.Offset()], []byte(`"base64"`))
	case "lease":
		text, err := p.String("")
		_, noNumber := strconv.ParseUint(string(text), 10, 64)
		return kind == "a number" || err == nil && (len(text) == 0 || noNumber == nil)
	}
	return false
}

// recordFormat detects the format from a record's fields. listed reports whether the record is an
// array element.
func recordFormat(fields []strictjson.Field, listed bool) (Format, error) {
	has := map[string]json.RawMessage{}
	for _, f := range fields {
		has[strings.ToLower(f.Name)] = f.Value
	}
	for _, name := range []string{"flags", "lockindex", "createindex", "modifyindex"} {
		if has[name] != nil {
			return FormatConsul, nil
		}
	}
	if has["key"] == nil || has["value"] == nil {
		for _, f := range fields {
			if !slices.Contains(recordFields[FormatKeyval], strings.ToLower(f.Name)) {
				remedy := useJSON
				if listed {
					remedy = "; if the array's objects have different names, use -format json, and otherwise " + storeWhole
				}
				return "", &fieldError{f.Offset, "unknown field " + strconv.Quote(f.Name) + remedy}
			}
		}
	}
	switch {
	case listed && len(fields) == 2 && has["key"] != nil && has["value"] != nil:
		return consulOrKeyval(has)
	case has["create_revision"] == nil && has["mod_revision"] == nil || has["encoding"] != nil:
		return FormatKeyval, nil
	}
	return etcdOrKeyval(has)
}

type fieldError struct {
	offset int // in the text of the record
	reason string
}

func (e *fieldError) Error() string { return e.reason }

// onlyFields rejects fields that the format's records do not have.
func onlyFields(fields []strictjson.Field, f Format) error {
	for _, field := range fields {
		if !slices.Contains(recordFields[f], strings.ToLower(field.Name)) {
			return &fieldError{field.Offset, "unknown field " + strconv.Quote(field.Name)}
		}
	}
	return nil
}

// keyvalItem parses a record from keyval export, keyval list -o json or GET /keys. It ignores the
// revisions, whatever their type.
func keyvalItem(fields []strictjson.Field) (Item, error) {
	texts := map[string]*string{"key": nil, "value": nil, "encoding": nil, "lease": nil}
	for _, f := range fields {
		name := strings.ToLower(f.Name)
		if _, ok := texts[name]; !ok {
			continue
		}
		text, err := stringOf(f)
		if err != nil {
			return Item{}, err
		}
		texts[name] = text
	}
	switch {
	case texts["key"] == nil || *texts["key"] == "":
		return Item{}, errors.New(`missing "key"` + useJSON)
	case texts["value"] == nil:
		return Item{}, errors.New(`missing "value"` + useJSON)
	}
	encoding, lease := texts["encoding"], texts["lease"]
	if encoding == nil {
		encoding = new(string)
	}
	item, err := decoded(*texts["key"], *texts["value"], *encoding)
	item.Leased = lease != nil && *lease != ""
	return item, err
}

// stringOf returns a field's string value, or nil for null.
func stringOf(f strictjson.Field) (*string, error) {
	p := strictjson.NewParser(f.Value)
	switch kind := strictjson.Kind(p.Peek()); kind {
	case "null":
		return nil, nil
	case "a string":
		text, err := p.String("")
		s := string(text)
		return &s, err
	default:
		return nil, &fieldError{f.Offset, fmt.Sprintf("%q is %s: expected a string in double quotes", f.Name, kind)}
	}
}

// lineWriter writes one record per line.
type lineWriter struct{ to io.Writer }

func (w lineWriter) Write(kv api.KeyValue) error { return encodeJSON(w.to, kv) }

func (w lineWriter) Close() error { return nil }

// encodeJSON writes v and a line end.
func encodeJSON(to io.Writer, v any) error { return safejson.NewEncoder(to).Encode(v) }
