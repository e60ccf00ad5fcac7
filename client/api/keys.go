package api

import (
	"slices"
	"strconv"
	"strings"
)

// TypeBytes is the media type of a raw value. GET /key/{k} returns one to clients that accept
// it. The body of PUT /key/{k} is always a raw value, whatever its content type.
const TypeBytes = "application/octet-stream"

// HeaderIdempotencyKey makes a write safe to retry: writes with the same key and content are
// applied once and get the same response.
const HeaderIdempotencyKey = "Idempotency-Key"

// HeaderRepeated is "true" if the Idempotency-Key shows that the write was already applied.
// The response is then the original one.
const HeaderRepeated = "Keyval-Repeated"

// HeaderAnswered is, in the response to a write with an Idempotency-Key, the number of such
// writes that the cluster has answered. In a request, it is that number at the time of the
// first attempt. If so many writes were answered since then that the cluster may have
// forgotten this one, it is refused with "idempotency_key_expired" instead of being applied
// twice.
const HeaderAnswered = "Keyval-Answered"

// HeaderSession makes a write part of a session, as "SESSION/REQUEST/ACKNOWLEDGED". Like an
// Idempotency-Key, it ensures that the write is applied once, but it costs less: requests are
// numbered from 1, and the cluster drops the responses up to ACKNOWLEDGED, which the client
// has received.
const HeaderSession = "Keyval-Session"

// Session is the response to POST /sessions.
type Session struct {
	ID string `json:"id"`
}

// KeyValue is a key as one revision wrote it. Its JSON is
//
//	{"key","value","create_revision","mod_revision","version","lease"}
//
// with "encoding" as described at [Base64].
type KeyValue struct {
	Key string
	// Value is nil, and absent in JSON, if only keys were requested. An empty value is not
	// nil.
	Value []byte
	// CreateRevision is the revision that created the key, and ModRevision the one
	// that wrote it last: its ETag.
	CreateRevision uint64
	ModRevision    uint64
	// Version counts the writes since the key was created, from 1.
	Version uint64
	// Lease is the id of the attached lease, or empty.
	Lease string
}

type jsonKeyValue struct {
	Key            string  `json:"key"`
	Value          *string `json:"value,omitempty"`
	CreateRevision uint64  `json:"create_revision"`
	ModRevision    uint64  `json:"mod_revision"`
	Version        uint64  `json:"version"`
	Lease          string  `json:"lease"`
	Encoding       string  `json:"encoding,omitempty"`
}

func (kv KeyValue) wire() jsonKeyValue {
	j := jsonKeyValue{
		Key: kv.Key, CreateRevision: kv.CreateRevision, ModRevision: kv.ModRevision, Version: kv.Version, Lease: kv.Lease,
	}
	if kv.Value != nil {
		value := string(kv.Value)
		j.Value = &value
	}
	j.Encoding = encode(&j.Key, j.Value)
	return j
}

func (j jsonKeyValue) keyValue() (KeyValue, error) {
	err := decode(j.Encoding, &j.Key, j.Value)
	kv := KeyValue{Key: j.Key, CreateRevision: j.CreateRevision, ModRevision: j.ModRevision, Version: j.Version, Lease: j.Lease}
	if j.Value != nil {
		kv.Value = []byte(*j.Value)
	}
	return kv, err
}

// UnmarshalJSON implements [json.Unmarshaler].
func (kv *KeyValue) UnmarshalJSON(b []byte) error {
	if *kv = (KeyValue{}); scan(b, kv.scan) {
		return nil
	}
	var j jsonKeyValue
	err := unmarshal(b, &j)
	if err == nil {
		*kv, err = j.keyValue()
	}
	return err
}

// Keys is the response to GET /keys: a page of keys in bytewise order.
type Keys struct {
	// Revision is the revision that the page reflects. It is the same for all pages of a
	// listing.
	Revision uint64     `json:"revision"`
	Items    []KeyValue `json:"items"`
	// Cursor requests the next page. It is absent on the last page.
	Cursor string `json:"cursor,omitempty"`
	// Count is the number of keys, if only the count was requested.
	Count *uint64 `json:"count,omitempty"`
	// In a listing at an earlier moment, Unknown names the keys of this page for which the history
	// no longer tells what they were. Incomplete means that keys that were deleted since may be
	// missing.
	Unknown    []Difference `json:"unknown,omitempty"`
	Incomplete bool         `json:"incomplete,omitempty"`
}

// codings are the content codings that compressing proxies append to ETags.
var codings = []string{"gzip", "br", "zstd", "deflate"}

// ParseETag returns the revision in a key's ETag. It accepts keyval's own form and those of
// compressing proxies, such as W/"12" or "12-gzip".
func ParseETag(tag string) (revision uint64, ok bool) {
	text, opened := strings.CutPrefix(strings.TrimPrefix(tag, "W/"), `"`)
	text, closed := strings.CutSuffix(text, `"`)
	digits, coding, coded := strings.Cut(text, "-")
	if !opened || !closed || coded && !slices.Contains(codings, strings.TrimPrefix(coding, "-")) {
		return 0, false
	}
	revision, err := strconv.ParseUint(digits, 10, 64)
	return revision, err == nil && revision > 0
}

// ParseSession parses a [HeaderSession]: the session, the request's number, and the number up
// to which the client has received all responses.
func ParseSession(text string) (session, request, acknowledged uint64, ok bool) {
	id, rest, _ := strings.Cut(text, "/")
	number, answered, _ := strings.Cut(rest, "/")
	var numbers [3]uint64
	for i, text := range []string{id, number, answered} {
		var err error
		if numbers[i], err = strconv.ParseUint(text, 10, 64); err != nil {
			return 0, 0, 0, false
		}
	}
	return numbers[0], numbers[1], numbers[2], numbers[0] > 0 && numbers[1] > numbers[2]
}
