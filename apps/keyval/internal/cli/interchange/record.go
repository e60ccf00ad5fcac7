package interchange

import (
	"bytes"
	"encoding/json/jsontext"
	"errors"
	"io"
	"slices"
	"strconv"
	"strings"

	"github.com/forkbikash/keyval/apps/keyval/internal/cli/safejson"
	"github.com/forkbikash/keyval/client/api"
)

// useJSON is the remedy for an object that was mistaken for a record or a listing.
const useJSON = "; if this is an object of keys and values, use -format json"

var keyvalFields = []string{"key", "value", "create_revision", "mod_revision", "version", "lease", "encoding"}

// recordFields lists the lowercase field names of a record in each JSON format.
var recordFields = map[Format][]string{
	FormatKeyval: keyvalFields,
	FormatEtcd:   {"key", "value", "create_revision", "mod_revision", "version", "lease"},
	FormatConsul: {"key", "value", "flags", "lockindex", "createindex", "modifyindex", "session", "namespace", "partition"},
}

// beginsRecord reports whether an object's first field has the name and type of a record field.
func (d *document) beginsRecord(text []byte) bool {
	if bytes.HasPrefix(text, []byte(`{"key":`)) { // as in an export
		return true
	}
	ahead := &d.ahead
	ahead.Reset(bytes.NewBuffer(text), lenient)
	_, _ = ahead.ReadToken() // the brace
	name, err := ahead.ReadToken()
	if err != nil {
		return false
	}
	switch strings.ToLower(name.String()) {
	case "key", "value":
		return true
	case "create_revision", "mod_revision", "version", "flags", "lockindex", "createindex", "modifyindex":
		return ahead.PeekKind() == '0'
	case "encoding":
		value, _ := ahead.ReadValue()
		return string(value) == `"base64"`
	case "lease":
		value, _ := ahead.ReadToken()
		if value.Kind() != '"' {
			return value.Kind() == '0'
		}
		_, err := strconv.ParseUint(value.String(), 10, 64)
		return err == nil || value.String() == ""
	}
	return false
}

// recordFormat detects the format from a record's fields. listed reports whether the record is an
// array element.
func recordFormat(fields []field, listed bool) (Format, error) {
	has := map[string]jsontext.Value{}
	for _, f := range fields {
		has[f.folded] = f.value
	}
	for _, name := range []string{"flags", "lockindex", "createindex", "modifyindex"} {
		if has[name] != nil {
			return FormatConsul, nil
		}
	}
	if has["key"] == nil || has["value"] == nil {
		for _, f := range fields {
			if !slices.Contains(recordFields[FormatKeyval], f.folded) {
				remedy := useJSON
				if listed {
					remedy = "; if the array's objects have different names, use -format json, and otherwise " + storeWhole
				}
				return "", refusef(f.line, "unknown field %q%s", f.name, remedy)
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

// onlyFields rejects fields that the format's records do not have.
func onlyFields(fields []field, f Format) error {
	known := recordFields[f]
	for _, one := range fields {
		if !slices.Contains(known, one.folded) {
			return refusef(one.line, "unknown field %q", one.name)
		}
	}
	return nil
}

// keyvalItem parses a record from keyval export, keyval list -o json or GET /keys. It ignores the
// revisions, whatever their type.
func keyvalItem(fields []field) (Item, error) {
	var key, value, encoding, lease []byte
	for _, f := range fields {
		var err error
		switch f.folded {
		case "key":
			key, err = f.text()
		case "value":
			value, err = f.text()
		case "encoding":
			encoding, err = f.text()
		case "lease":
			lease, err = f.text()
		}
		if err != nil {
			return Item{}, err
		}
	}
	switch {
	case len(key) == 0:
		return Item{}, errors.New(`missing "key"` + useJSON)
	case value == nil:
		return Item{}, errors.New(`missing "value"` + useJSON)
	}
	item, err := decoded(string(key), string(value), string(encoding))
	item.Leased = len(lease) > 0
	return item, err
}

// lineWriter writes one record per line.
type lineWriter struct{ to io.Writer }

func (w lineWriter) Write(kv api.KeyValue) error { return encodeJSON(w.to, kv) }

func (w lineWriter) Close() error { return nil }

// encodeJSON writes v and a line end.
func encodeJSON(to io.Writer, v any) error { return safejson.WriteLine(to, v) }
