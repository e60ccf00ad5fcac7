package interchange

import (
	"encoding/base64"
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/forkbikash/keyval/client/api"
)

// etcdItem parses a record from etcdctl get -w json or etcd's HTTP gateway. Keys and values are
// base64-encoded, and empty or zero fields are omitted.
func etcdItem(fields []field) (item Item, err error) {
	item.Value = []byte{}
	for _, f := range fields {
		switch f.folded {
		case "key":
			var key []byte
			key, err = fromBase64(f)
			item.Key = string(key)
		case "value":
			item.Value, err = fromBase64(f)
		case "lease":
			item.Leased = !isZero(f.value)
		}
		if err != nil {
			return Item{}, err
		}
	}
	if item.Key == "" {
		return Item{}, errors.New(`missing "key"`)
	}
	return item, nil
}

// emptyKeys buffers the first keys of an export until one has a value. The output of etcdctl get
// --keys-only looks the same as empty values, and importing it would wipe the stored values.
type emptyKeys struct {
	items []Item
	lines []int
	ended bool // a key had a value
}

// maxEmptyKeys limits how many keys are buffered.
const maxEmptyKeys = 10_000

func (e *emptyKeys) pass(item Item, line int, to func(Item, int) error) error {
	if e.ended {
		return to(item, line)
	}
	e.items, e.lines = append(e.items, item), append(e.lines, line)
	switch {
	case len(item.Value) == 0 && len(e.items) <= maxEmptyKeys:
		return nil
	case len(item.Value) == 0:
		return e.refusal()
	}
	for i, item := range e.items {
		if err := to(item, e.lines[i]); err != nil {
			return err
		}
	}
	*e = emptyKeys{ended: true}
	return nil
}

// refusal returns an error if only keys without values were seen.
func (e *emptyKeys) refusal() error {
	if len(e.items) == 0 {
		return nil
	}
	return refusef(e.lines[0], "the keys have no values: export them without --keys-only, or use -format etcd to store empty values")
}

func fromBase64(f field) ([]byte, error) {
	text, err := f.text()
	if err != nil {
		return nil, err
	}
	b, err := base64.StdEncoding.Strict().AppendDecode([]byte{}, text)
	if err != nil {
		return nil, refusef(f.line, "%q is not valid base64: %s", f.name, shortened(string(text)))
	}
	return b, nil
}

// isZero reports whether a number, quoted or not, is 0 or absent.
func isZero(value jsontext.Value) bool {
	text := strings.Trim(string(value), `"`)
	n, err := strconv.ParseFloat(text, 64)
	return err == nil && n == 0 || text == "" || text == "null"
}

// etcdOrKeyval picks the format of records taken out of an export, since both formats use the same
// field names. In keyval's the lease is always present and a string; in etcd's it can be a number.
func etcdOrKeyval(has map[string]jsontext.Value) (Format, error) {
	quoted := func(name string) bool { return strings.HasPrefix(string(has[name]), `"`) }
	switch {
	case string(has["lease"]) == `""`:
		return FormatKeyval, nil
	case quoted("create_revision"), has["lease"] != nil && !quoted("lease"):
		return FormatEtcd, nil
	case quoted("lease"):
		return FormatKeyval, nil
	}
	var key, value string
	if api.UnmarshalRequest(has["key"], &key) != nil || has["value"] != nil && api.UnmarshalRequest(has["value"], &value) != nil {
		return FormatKeyval, nil // its parser reports the error
	}
	decoded, err := base64.StdEncoding.Strict().DecodeString(key)
	if _, wrong := base64.StdEncoding.Strict().DecodeString(value); err != nil || wrong != nil {
		return FormatKeyval, nil
	}
	if !utf8.Valid(decoded) || strings.ContainsFunc(string(decoded), func(r rune) bool { return !unicode.IsPrint(r) }) {
		return "", fmt.Errorf("%s could be a plain key or base64, as in an etcd export: use -format keyval or -format etcd", shortened(key))
	}
	return FormatEtcd, nil
}
