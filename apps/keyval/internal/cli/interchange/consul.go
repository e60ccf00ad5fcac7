package interchange

import (
	"encoding/base64"
	"encoding/json"
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"unicode/utf8"

	"github.com/forkbikash/keyval/apps/keyval/internal/cli/safejson"
	"github.com/forkbikash/keyval/client/api"
)

// consulItem parses a record from consul kv export or GET /v1/kv. The value is base64-encoded, but
// the key is not.
func consulItem(fields []field, n *notes) (item Item, err error) {
	item.Value = []byte{}
	for _, f := range fields {
		switch f.folded {
		case "key":
			key, err := f.text()
			if err != nil {
				return Item{}, err
			}
			item.Key = string(key)
		case "value":
			if item.Value, err = fromBase64(f); err != nil {
				return Item{}, err
			}
		case "flags":
			if !isZero(f.value) {
				n.add("skipped Consul's flags, which keyval does not support")
			}
		case "session":
			item.Leased = !isZero(f.value)
		}
	}
	if item.Key == "" {
		return Item{}, errors.New(`missing "key"`)
	}
	return item, nil
}

// consulOrKeyval picks the format of array elements that have only a key and a value. consul kv
// import accepts those too, with the value in base64.
func consulOrKeyval(has map[string]jsontext.Value) (Format, error) {
	var value string
	if api.UnmarshalRequest(has["value"], &value) != nil {
		return FormatKeyval, nil // its parser reports the error
	}
	decoded, err := base64.StdEncoding.Strict().DecodeString(value)
	if err != nil || value == "" || !plain(string(decoded)) {
		return FormatKeyval, nil
	}
	return "", fmt.Errorf("%s could be a plain value or base64, as in a Consul export: use -format keyval or -format consul", shortened(value))
}

// consulWriter writes the input format of consul kv import.
type consulWriter struct{ jsonWriter }

func (w *consulWriter) Write(kv api.KeyValue) error {
	if !utf8.ValidString(kv.Key) {
		return notText(kv.Key, "the key", "Consul")
	}
	b, err := json.Marshal(struct {
		Key   string `json:"key"`
		Flags int    `json:"flags"`
		Value []byte `json:"value"` // as base64
	}{Key: kv.Key, Value: kv.Value})
	if err != nil {
		return err
	}
	return w.add(safejson.Escape(b))
}
