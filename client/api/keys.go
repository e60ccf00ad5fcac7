package api

import (
	"encoding/json"
	"slices"
	"strconv"
	"strings"
)

// TypeBytes is the media type of a bare value: GET /key/{k} answers one to
// whoever accepts it. The body of PUT /key/{k} is one, whatever its type is
// called.
const TypeBytes = "application/octet-stream"

// HeaderIdempotencyKey makes a write safe to repeat: one with the same key and
// the same content is applied once, and answered as the first time.
const HeaderIdempotencyKey = "Idempotency-Key"

// HeaderRepeated is "true" on the answer to a write that had been applied before,
// as its Idempotency-Key tells: it is the answer of then.
const HeaderRepeated = "Keyval-Repeated"

// HeaderAnswered is on the answer to a write with an Idempotency-Key: how many such
// writes the cluster has answered. A write that has the header says how many there had
// been when it was first sent. It is refused with "idempotency_key_expired", and not
// applied a second time, if so many were answered since that the cluster may have
// forgotten it.
const HeaderAnswered = "Keyval-Answered"

// HeaderSession makes a write a request of a session, as
// "SESSION/REQUEST/ACKNOWLEDGED". It is applied once, as with an Idempotency-Key,
// at less cost: requests count from 1, and the cluster forgets the answers to all up
// to the last number, which the client has.
const HeaderSession = "Keyval-Session"

// Session answers POST /sessions.
type Session struct {
	ID string `json:"id"`
}

// KeyValue is a key as one revision wrote it. Its JSON is
//
//	{"key","value","create_revision","mod_revision","version","lease"}
//
// with "encoding" as [Base64] says.
type KeyValue struct {
	Key string
	// Value is nil, and absent in JSON, where only keys were asked for. An empty
	// value is not nil.
	Value []byte
	// CreateRevision is the revision that created the key, and ModRevision the one
	// that wrote it last: its ETag.
	CreateRevision uint64
	ModRevision    uint64
	// Version counts the writes since the key was created, from 1.
	Version uint64
	// Lease is the id of the lease that the key goes with; empty for none.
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

// MarshalJSON implements [json.Marshaler].
func (kv KeyValue) MarshalJSON() ([]byte, error) { return marshal(kv.wire()) }

// UnmarshalJSON implements [json.Unmarshaler].
func (kv *KeyValue) UnmarshalJSON(b []byte) error {
	var j jsonKeyValue
	err := json.Unmarshal(b, &j)
	if err == nil {
		*kv, err = j.keyValue()
	}
	return err
}

// Keys answers GET /keys: a page of keys in the order of their bytes.
type Keys struct {
	// Revision that the page shows. All pages of a listing show the same.
	Revision uint64     `json:"revision"`
	Items    []KeyValue `json:"items"`
	// Cursor asks for the next page; it is absent on the last.
	Cursor string `json:"cursor,omitempty"`
	// Count is how many keys there are, where only that was asked for.
	Count *uint64 `json:"count,omitempty"`
}

// codings are those that proxies compress answers with, as they stand in ETags.
var codings = []string{"gzip", "br", "zstd", "deflate"}

// ParseETag returns the revision in the ETag of a key: as keyval writes it, and as a proxy
// leaves it that compresses answers, such as W/"12" or "12-gzip".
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

// ParseSession reads a [HeaderSession]: the session, the number of the request in it, and
// up to which number the client has all answers.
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
