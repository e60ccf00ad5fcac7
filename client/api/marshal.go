package api

import (
	"bytes"
	"encoding/base64"
	"encoding/json/jsontext"
	"strconv"
	"unicode/utf8"
)

// Exports and imports encode a key or an operation for each key, so those two are written by hand. The
// result is that of [marshal], which takes several times as long.

// fieldBytes is room for the names and numbers of an object, and for a few escapes.
const fieldBytes = 128

// MarshalJSON implements [json.Marshaler].
func (kv KeyValue) MarshalJSON() ([]byte, error) {
	b := make([]byte, 0, fieldBytes+(len(kv.Key)+len(kv.Value))/3*4)
	asText := utf8.ValidString(kv.Key) && utf8.Valid(kv.Value)
	b = appendBytes(append(b, `{"key":`...), kv.Key, asText)
	if kv.Value != nil {
		b = appendBytes(append(b, `,"value":`...), kv.Value, asText)
	}
	b = strconv.AppendUint(append(b, `,"create_revision":`...), kv.CreateRevision, 10)
	b = strconv.AppendUint(append(b, `,"mod_revision":`...), kv.ModRevision, 10)
	b = strconv.AppendUint(append(b, `,"version":`...), kv.Version, 10)
	b = appendText(append(b, `,"lease":`...), kv.Lease)
	if !asText {
		b = append(b, `,"encoding":"base64"`...)
	}
	return append(b, '}'), nil
}

// marshal encodes an operation that has no nested transaction.
func (j *jsonOperation) marshal() []byte {
	b := make([]byte, 0, fieldBytes+(len(valueOf(j.Key))+len(valueOf(j.Value)))/3*4)
	text := func(name string, s *string) {
		if s != nil {
			b = appendText(append(b, name...), *s)
		}
	}
	flag := func(field string, set bool) {
		if set {
			b = append(b, field...)
		}
	}
	text(`{"op":`, &j.Op)
	text(`,"key":`, j.Key)
	text(`,"value":`, j.Value)
	text(`,"lease":`, optional(j.Lease))
	text(`,"prefix":`, j.Prefix)
	text(`,"to":`, j.To)
	flag(`,"keep_value":true`, j.KeepValue)
	flag(`,"keep_lease":true`, j.KeepLease)
	flag(`,"previous":true`, j.Previous)
	if j.Limit != 0 {
		b = strconv.AppendUint(append(b, `,"limit":`...), j.Limit, 10)
	}
	flag(`,"keys_only":true`, j.KeysOnly)
	flag(`,"count_only":true`, j.CountOnly)
	text(`,"encoding":`, optional(j.Encoding))
	return append(b, '}')
}

// appendBytes appends a JSON string with s as text or in base64.
func appendBytes[T string | []byte](b []byte, s T, asText bool) []byte {
	if asText {
		return appendText(b, s)
	}
	return append(base64.StdEncoding.AppendEncode(append(b, '"'), []byte(s)), '"')
}

// appendText appends a JSON string. Like encoding/json, it escapes the line separators of JavaScript.
func appendText[T string | []byte](b []byte, s T) []byte {
	from := len(b)
	b, _ = jsontext.AppendQuote(b, s) // it replaces invalid UTF-8
	if quoted := b[from:]; bytes.IndexByte(quoted, "\u2028"[0]) >= 0 {
		quoted = bytes.ReplaceAll(quoted, []byte("\u2028"), []byte(`\u2028`))
		b = append(b[:from], bytes.ReplaceAll(quoted, []byte("\u2029"), []byte(`\u2029`))...)
	}
	return b
}
