package api

import (
	"bytes"
	"cmp"
	jsonv1 "encoding/json"
	"encoding/json/v2"
	"slices"
	"unicode/utf8"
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

// Unmarshal decodes a node's response into v, which points to a zero value or an [Event]. The result is that of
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
	const sampleItems, maxPageItems = 16, 10_000 // to estimate the length of the list
	items := []T{}
	scanned := bytes.Count(before, []byte("{")) == 1 && scan(after, func(s *scanner) {
		for ok := s.open('[', ']'); ok; ok = s.more(']') {
			if n := len(items); n == cap(items) && n >= sampleItems {
				items = slices.Grow(items, 1+min(len(s.rest())/(s.at/n), maxPageItems))
			}
			items = append(items, *new(T))
			element(&items[len(items)-1], s)
		}
		after, s.at = s.rest(), len(s.input)
	})
	if !scanned {
		return unmarshal(text, page)
	}
	err := unmarshal(slices.Concat(before, []byte(name+"[]"), after), page)
	*list = items
	return err
}

// The methods that scan responses expect the fields in the order in which a node writes them.

func (kv *KeyValue) scan(s *scanner) {
	s.require(s.field(`{"key":`))
	kv.scanFromKey(s)
}

func (kv *KeyValue) scanFromKey(s *scanner) {
	kv.Key = s.string()
	var value []byte
	if s.field(`,"value":`) {
		value = s.text()
	}
	s.require(s.field(`,"create_revision":`))
	kv.CreateRevision = s.number()
	s.require(s.field(`,"mod_revision":`))
	kv.ModRevision = s.number()
	s.require(s.field(`,"version":`))
	kv.Version = s.number()
	if !s.field(`,"lease":""`) {
		s.require(s.field(`,"lease":`))
		kv.Lease = s.string()
	}
	kv.Value = s.decoded(value, s.keyEncoding(&kv.Key))
	s.require(s.take('}'))
}

// keyEncoding reads the field "encoding" if it comes next, and decodes the key.
func (s *scanner) keyEncoding(key *string) string {
	if !s.field(`,"encoding":"base64"`) {
		return ""
	}
	s.require(decode(Base64, key) == nil)
	return Base64
}

func (e *Event) scan(s *scanner) {
	if e.Type = EventPut; !s.field(`{"type":"put","id":`) {
		e.Type = EventDelete
		s.require(s.field(`{"type":"delete","id":`))
	}
	e.ID = s.string()
	s.require(s.field(`,"key":`))
	e.scanFromKey(s)
}

func (c *Change) scan(s *scanner) {
	c.Key = s.firstKey()
	s.require(s.field(`,"revision":`))
	c.Revision = s.number()
	if s.field(`,"time":`) {
		s.require(c.Time.UnmarshalText(s.text()) == nil)
	}
	if s.field(`,"author":`) {
		c.Author = s.string()
	}
	if s.field(`,"message":`) {
		c.Message = s.string()
	}
	c.Approximate = s.field(`,"approximate":true`)
	c.Before, c.After = s.versions()
	s.require(s.take('}'))
}

func (d *Difference) scan(s *scanner) {
	d.Key = s.firstKey()
	d.Before, d.After = s.versions()
	d.Unknown = s.field(`,"unknown":true`)
	s.require(s.take('}'))
}

// firstKey reads the beginning of a change or a difference.
func (s *scanner) firstKey() string {
	s.require(s.field(`{"key":`))
	key := s.string()
	s.keyEncoding(&key)
	return key
}

func (s *scanner) versions() (before, after *KeyValue) {
	if s.field(`,"before":`) {
		before = new(KeyValue)
		before.scan(s)
	}
	if s.field(`,"after":`) {
		after = new(KeyValue)
		after.scan(s)
	}
	return before, after
}

// ScanTxnRequest is the fast path with which a node decodes a transaction. It reports false for one that has
// more than maxEntries comparisons and operations, is invalid, or is unusual, such as with a field name in
// upper case. [UnmarshalRequest] must then decide.
func ScanTxnRequest(text []byte, maxEntries int) (t TxnRequest, ok bool) {
	ok = scan(text, func(s *scanner) {
		s.room = maxEntries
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
			if !s.word("null") {
				j.Txn = new(TxnRequest)
				j.Txn.scan(s)
			}
		case "encoding":
			j.Encoding = s.string()
		default:
			s.require(false)
		}
	})
	s.require(o.set(&j) == nil)
	o.Value = s.decoded(value, j.Encoding)
}
