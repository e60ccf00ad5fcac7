package api

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"unicode/utf8"
)

// Base64 is the "encoding" of a JSON object whose keys and values are in standard, padded
// base64 instead of text. It applies to all of them in the object. Responses use it if any is
// not valid UTF-8; requests may always use it. The types of this package hold raw bytes and
// encode them as needed.
const Base64 = "base64"

// encode converts all texts to base64 if any is not UTF-8, and returns their encoding.
func encode(texts ...*string) (encoding string) {
	for _, t := range texts {
		if t != nil && !utf8.ValidString(*t) {
			encoding = Base64
		}
	}
	for _, t := range texts {
		if t != nil && encoding == Base64 {
			*t = base64.StdEncoding.EncodeToString([]byte(*t))
		}
	}
	return encoding
}

// decode reverses encode.
func decode(encoding string, texts ...*string) error {
	if encoding != "" && encoding != Base64 {
		return fmt.Errorf("encoding %q is unknown: leave it out for text, or give %q", encoding, Base64)
	}
	for _, t := range texts {
		if t == nil || encoding == "" {
			continue
		}
		b, err := base64.StdEncoding.Strict().DecodeString(*t)
		if err != nil {
			return fmt.Errorf("%.64q is not standard base64 with padding", *t)
		}
		*t = string(b)
	}
	return nil
}

// marshal is json.Marshal without escaping <, > and &.
func marshal(v any) ([]byte, error) {
	var b bytes.Buffer
	e := json.NewEncoder(&b)
	e.SetEscapeHTML(false)
	err := e.Encode(v)
	return bytes.TrimSuffix(b.Bytes(), []byte("\n")), err
}

// optional returns nil for an empty s, so that the JSON field is omitted.
func optional(s string) *string {
	if s == "" {
		return nil
	}
	return &s
}

func valueOf(s *string) string {
	if s == nil {
		return ""
	}
	return *s
}
