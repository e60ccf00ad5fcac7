package api

import (
	"bytes"
	"cmp"
	"slices"
	"unicode/utf8"

	"github.com/go-json-experiment/json"
	jsonv1 "github.com/go-json-experiment/json/v1"
)

// Both accept what encoding/json does. Its way to report errors takes another pass over the text.
var (
	responseOptions = json.JoinOptions(jsonv1.DefaultOptionsV1(), jsonv1.ReportErrorsWithLegacySemantics(false))
	requestOptions  = json.JoinOptions(jsonv1.DefaultOptionsV1(), json.RejectUnknownMembers(true))
)

func unmarshal(b []byte, v any) error { return json.Unmarshal(b, v, responseOptions) }

// UnmarshalRequest decodes a request by the rules of encoding/json. It rejects unknown fields, so that no
// part of a request is silently ignored.
func UnmarshalRequest(text []byte, v any) error {
	var inner error // the error of a part that validates itself takes precedence, as in encoding/json
	part := json.UnmarshalFunc(func(text []byte, u json.Unmarshaler) error {
		if inner == nil {
			inner = u.UnmarshalJSON(text)
		}
		return inner
	})
	err := json.Unmarshal(text, v, requestOptions, json.WithUnmarshalers(part))
	return cmp.Or(inner, err)
}

// Unmarshal decodes a node's response into the zero value that v points to. The result is that of
// encoding/json, which takes many times as long for keys and values. It shares no memory with text.
func Unmarshal(text []byte, v any) error {
	switch v := v.(type) {
	case *Event:
		return v.UnmarshalJSON(text)
	case *Keys:
		return unmarshalPage(text, v, `"items":`, &v.Items, (*KeyValue).scan)
	case *Diff:
		return unmarshalPage(text, v, `"items":`, &v.Items, (*Difference).scan)
	case *History:
		return unmarshalPage(text, v, `"changes":`, &v.Changes, (*Change).scan)
	}
	return unmarshal(text, v)
}

// unmarshalPage scans the list that follows name, and leaves the other fields of the page to the library.
func unmarshalPage[T any](text []byte, page any, name string, list *[]T, element func(*T, *scanner)) error {
	before, after, _ := bytes.Cut(text, []byte(name))
	var items []T
	scanned := bytes.Count(before, []byte("{")) == 1 && scan(after, func(s *scanner) {
		items = scanList(s, element)
		after, s.at = s.rest(), len(s.input)
	})
	if !scanned {
		return unmarshal(text, page)
	}
	err := unmarshal(slices.Concat(before, []byte(name+"[]"), after), page)
	*list = items
	return err
}

func (kv *KeyValue) scan(s *scanner) { kv.scanWith(s, func([]byte) { s.require(false) }) }

// scanWith calls other to read each field that a KeyValue does not have.
func (kv *KeyValue) scanWith(s *scanner, other func(name []byte)) {
	var key, value []byte
	var encoding string
	s.object(func(name []byte) {
		switch string(name) {
		case "key":
			key = s.text()
		case "value":
			value = s.text()
		case "create_revision":
			kv.CreateRevision = s.number()
		case "mod_revision":
			kv.ModRevision = s.number()
		case "version":
			kv.Version = s.number()
		case "lease":
			kv.Lease = s.string()
		case "encoding":
			encoding = s.string()
		default:
			other(name)
		}
	})
	kv.Key, kv.Value = string(key), s.decoded(value, encoding)
	s.decodeKey(&kv.Key, encoding)
}

func (s *scanner) decodeKey(key *string, encoding string) {
	s.require(encoding == "" || decode(encoding, key) == nil)
}

func (e *Event) scan(s *scanner) {
	e.scanWith(s, func(name []byte) {
		switch string(name) {
		case "type":
			e.Type = s.string()
		case "id":
			e.ID = s.string()
		default:
			s.require(false)
		}
	})
}

func (c *Change) scan(s *scanner) {
	var encoding string
	s.object(func(name []byte) {
		switch string(name) {
		case "key":
			c.Key = s.string()
		case "encoding":
			encoding = s.string()
		case "revision":
			c.Revision = s.number()
		case "time":
			s.require(c.Time.UnmarshalText(s.text()) == nil)
		case "author":
			c.Author = s.string()
		case "message":
			c.Message = s.string()
		case "approximate":
			c.Approximate = s.boolean()
		case "before":
			c.Before = scanOptional(s, (*KeyValue).scan)
		case "after":
			c.After = scanOptional(s, (*KeyValue).scan)
		default:
			s.require(false)
		}
	})
	s.decodeKey(&c.Key, encoding)
}

func (d *Difference) scan(s *scanner) {
	var encoding string
	s.object(func(name []byte) {
		switch string(name) {
		case "key":
			d.Key = s.string()
		case "encoding":
			encoding = s.string()
		case "before":
			d.Before = scanOptional(s, (*KeyValue).scan)
		case "after":
			d.After = scanOptional(s, (*KeyValue).scan)
		case "unknown":
			d.Unknown = s.boolean()
		default:
			s.require(false)
		}
	})
	s.decodeKey(&d.Key, encoding)
}

// ScanTxnRequest is the fast path with which a node decodes a transaction. It reports false for one that is
// invalid or unusual, such as with a field name in upper case; a JSON library must then decide.
func ScanTxnRequest(text []byte) (t TxnRequest, ok bool) {
	ok = scan(text, func(s *scanner) {
		s.unique = true
		t.scan(s)
	})
	return t, ok && utf8.Valid(text)
}

func (t *TxnRequest) scan(s *scanner) {
	s.object(func(name []byte) {
		switch string(name) {
		case "compare":
			t.Compare = scanList(s, (*Compare).scan)
		case "success":
			t.Success = scanList(s, (*Operation).scan)
		case "failure":
			t.Failure = scanList(s, (*Operation).scan)
		default:
			s.require(false)
		}
	})
}

func (c *Compare) scan(s *scanner) {
	var j jsonCompare
	var text []byte
	s.object(func(name []byte) {
		switch string(name) {
		case "key":
			j.Key = s.optionalString()
		case "prefix":
			j.Prefix = s.optionalString()
		case "to":
			j.To = s.optionalString()
		case "target":
			j.Target = s.string()
		case "op":
			j.Op = s.string()
		case "encoding":
			j.Encoding = s.string()
		case "value":
			if s.peek() == '"' {
				j.Value, text = []byte(`""`), s.text() // the text may be large
				return
			}
			end := max(0, bytes.IndexAny(s.rest(), ",}"))
			j.Value, s.at = bytes.TrimRight(s.rest()[:end], " \t\r\n"), s.at+end
		default:
			s.require(false)
		}
	})
	switch s.require(c.set(&j) == nil); c.Target {
	case TargetValue:
		c.Value = s.decoded(text, j.Encoding)
	case TargetLease:
		c.Lease = string(text)
	}
}

func (o *Operation) scan(s *scanner) {
	var j jsonOperation
	var value []byte
	s.object(func(name []byte) {
		switch string(name) {
		case "op":
			j.Op = s.string()
		case "key":
			j.Key = s.optionalString()
		case "value":
			if value = s.text(); value != nil {
				j.Value = new(string) // the value may be large
			}
		case "lease":
			j.Lease = s.string()
		case "prefix":
			j.Prefix = s.optionalString()
		case "to":
			j.To = s.optionalString()
		case "keep_value":
			j.KeepValue = s.boolean()
		case "keep_lease":
			j.KeepLease = s.boolean()
		case "previous":
			j.Previous = s.boolean()
		case "limit":
			j.Limit = s.number()
		case "keys_only":
			j.KeysOnly = s.boolean()
		case "count_only":
			j.CountOnly = s.boolean()
		case "txn":
			j.Txn = scanOptional(s, (*TxnRequest).scan)
		case "encoding":
			j.Encoding = s.string()
		default:
			s.require(false)
		}
	})
	s.require(o.set(&j) == nil)
	o.Value = s.decoded(value, j.Encoding)
}
