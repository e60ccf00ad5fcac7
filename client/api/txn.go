package api

import (
	"encoding/json"
	"errors"
	"fmt"
)

// BulkVersion is the MinVersion of a [Status] from which POST /txn takes the parameter bulk.
const BulkVersion = 12

// TxnRequest is the body of POST /txn. If all of Compare hold, Success runs; otherwise Failure
// does. The operations run atomically, in order and at one revision. Each list may be empty,
// and by default has at most 128 entries.
type TxnRequest struct {
	Compare []Compare   `json:"compare,omitempty"`
	Success []Operation `json:"success,omitempty"`
	Failure []Operation `json:"failure,omitempty"`
}

// TxnResponse is the response to POST /txn.
type TxnResponse struct {
	// Revision is the store revision after the transaction.
	Revision uint64 `json:"revision"`
	// Succeeded reports whether all comparisons held, so that Success ran.
	Succeeded bool `json:"succeeded"`
	// Results has one entry for each operation that ran, in order.
	Results []OperationResult `json:"results"`
}

// OperationResult is the result of an [Operation].
type OperationResult struct {
	Op string `json:"op"`
	// Item is what a get found; absent if the key does not exist.
	Item *KeyValue `json:"item,omitempty"`
	// Deleted counts the keys that a delete or delete_range removed.
	Deleted *uint64 `json:"deleted,omitempty"`
	// Range is what a get_range read.
	Range *RangeResult `json:"range,omitempty"`
	// Txn is the outcome of a nested transaction.
	Txn *TxnOutcome `json:"txn,omitempty"`
	// Previous holds the previous versions, if requested; nil if there were none.
	Previous *[]KeyValue `json:"previous,omitempty"`
}

// RangeResult holds the keys read from a range, and the range's total count.
type RangeResult struct {
	Count uint64     `json:"count"`
	Items []KeyValue `json:"items"`
}

// TxnOutcome is the outcome of a nested transaction, with fields as in [TxnResponse].
type TxnOutcome struct {
	Succeeded bool              `json:"succeeded"`
	Results   []OperationResult `json:"results"`
}

// CompactRequest is the body of POST /compact, which discards the history before a revision.
// The response is a [WriteResponse].
type CompactRequest struct {
	Revision uint64 `json:"revision"`
}

// Targets of a [Compare].
const (
	TargetValue          = "value"
	TargetVersion        = "version"
	TargetCreateRevision = "create_revision"
	TargetModRevision    = "mod_revision"
	TargetExists         = "exists"
	TargetLease          = "lease"
)

// Operators of a [Compare]. Values are compared bytewise; false is less than true.
const (
	Equal    = "="
	NotEqual = "!="
	Less     = "<"
	Greater  = ">"
)

// Compare is a condition of a transaction: it compares the Target of a key with an operand,
// using Op. For a missing key, the version and revisions are 0 and every comparison of the
// value fails. Its JSON is one of
//
//	{"key","target","op","value"}
//	{"prefix","target","op","value"}
//	{"key","to","target","op","value"}
//
// where "value" is a string, a number or a boolean, depending on the target. An "encoding" of
// "base64" applies to the keys, and to "value" if the target is the key's value.
type Compare struct {
	Key    string
	Target string
	Op     string
	Value  []byte // for TargetValue
	Number uint64 // for TargetVersion, TargetCreateRevision and TargetModRevision
	Exists bool   // for TargetExists
	Lease  string // for TargetLease: the id, empty for none

	// With Prefix, the comparison must hold for all keys with that prefix; with All, for all
	// keys in [Key, To), where an empty To means no upper bound. If there are no such keys, it
	// must hold for a missing key.
	Prefix string
	All    bool
	To     string
}

type jsonCompare struct {
	Key      *string         `json:"key,omitempty"`
	Prefix   *string         `json:"prefix,omitempty"`
	To       *string         `json:"to,omitempty"`
	Target   string          `json:"target"`
	Op       string          `json:"op"`
	Value    json.RawMessage `json:"value"`
	Encoding string          `json:"encoding,omitempty"`
}

// MarshalJSON implements [json.Marshaler].
func (c Compare) MarshalJSON() ([]byte, error) {
	j := jsonCompare{Key: &c.Key, Target: c.Target, Op: c.Op}
	switch {
	case c.Prefix != "":
		j.Key, j.Prefix = nil, &c.Prefix
	case c.All:
		j.To = &c.To
	}
	var value any
	text := string(c.Value)
	switch c.Target {
	case TargetValue:
		j.Encoding = encode(j.Key, j.Prefix, j.To, &text)
		value = text
	case TargetVersion, TargetCreateRevision, TargetModRevision:
		value = c.Number
	case TargetExists:
		value = c.Exists
	case TargetLease:
		value = c.Lease
	default:
		return nil, unknownTarget(c.Target)
	}
	if c.Target != TargetValue {
		j.Encoding = encode(j.Key, j.Prefix, j.To)
	}
	var err error
	if j.Value, err = marshal(value); err != nil {
		return nil, err
	}
	return marshal(j)
}

// UnmarshalJSON implements [json.Unmarshaler]. It rejects what no server would accept.
func (c *Compare) UnmarshalJSON(b []byte) error {
	var j jsonCompare
	if err := UnmarshalRequest(b, &j); err != nil {
		return err
	}
	return c.set(&j)
}

func (c *Compare) set(j *jsonCompare) error {
	*c = Compare{Target: j.Target, Op: j.Op, All: j.To != nil}
	text, err := c.decodeValue(j.Value)
	if err != nil {
		return err
	}
	switch j.Op {
	case Equal, NotEqual, Less, Greater:
	default:
		return fmt.Errorf(`the comparison %q is unknown: op is =, !=, < or >`, j.Op)
	}
	if j.Prefix != nil && (*j.Prefix == "" || j.Key != nil || j.To != nil) {
		return errors.New("a comparison needs a key, a non-empty prefix, or key and to")
	}
	if err := decode(j.Encoding, j.Key, j.Prefix, j.To, text); err != nil {
		return err
	}
	c.Key, c.Prefix, c.To = valueOf(j.Key), valueOf(j.Prefix), valueOf(j.To)
	if text != nil {
		c.Value = []byte(*text)
	}
	return nil
}

// decodeValue decodes the operand. For TargetValue it returns the text, which may be in
// base64.
func (c *Compare) decodeValue(raw json.RawMessage) (text *string, err error) {
	var value any
	kind := "a whole number of at least 0"
	switch c.Target {
	case TargetValue:
		text = new(string)
		value, kind = text, "a string"
	case TargetVersion, TargetCreateRevision, TargetModRevision:
		value = &c.Number
	case TargetExists:
		value, kind = &c.Exists, "true or false"
	case TargetLease:
		value, kind = &c.Lease, "the id of a lease as a string, or an empty one"
	default:
		return nil, unknownTarget(c.Target)
	}
	if raw == nil || string(raw) == "null" || unmarshal(raw, value) != nil {
		return nil, fmt.Errorf("a comparison of %s needs %s as its value", c.Target, kind)
	}
	return text, nil
}

func unknownTarget(target string) error {
	return fmt.Errorf("the target %q is unknown: it is value, version, create_revision, mod_revision, exists or lease", target)
}

// Values of [Operation.Op].
const (
	OpPut         = "put"
	OpGet         = "get"
	OpGetRange    = "get_range"
	OpDelete      = "delete"
	OpDeleteRange = "delete_range"
	OpTxn         = "txn"
)

// Operation is a step of a transaction. It sees the effects of earlier steps. Its JSON is one
// of
//
//	{"op":"put","key","value","lease"}
//	{"op":"get","key"}
//	{"op":"get_range","prefix"}
//	{"op":"get_range","key","to"}
//	{"op":"delete","key"}
//	{"op":"delete_range","prefix"}
//	{"op":"delete_range","key","to"}
//	{"op":"txn","txn"}
//
// with "encoding" as described at [Base64].
type Operation struct {
	Op  string
	Key string
	// Value and Lease are for OpPut. Lease is the id of the lease to attach the key to, or
	// empty.
	Value []byte
	Lease string
	// A range is the keys that begin with Prefix, or those in [Key, To). An empty To means no
	// upper bound, so a Key of "\x00" without To selects all keys.
	Prefix string
	To     string

	// KeepValue makes a put keep the current value, and KeepLease the current lease. Both
	// require the key to exist.
	KeepValue, KeepLease bool
	// Previous makes a put or a delete return the previous versions.
	Previous bool
	// Limit is the maximum number of keys that OpGetRange reads, or 0 for all. It does not
	// affect the count.
	Limit               uint64
	KeysOnly, CountOnly bool
	// Txn is for OpTxn. Its comparisons see the state before the outermost transaction.
	Txn *TxnRequest
}

type jsonOperation struct {
	Op        string      `json:"op"`
	Key       *string     `json:"key,omitempty"`
	Value     *string     `json:"value,omitempty"`
	Lease     string      `json:"lease,omitempty"`
	Prefix    *string     `json:"prefix,omitempty"`
	To        *string     `json:"to,omitempty"`
	KeepValue bool        `json:"keep_value,omitempty"`
	KeepLease bool        `json:"keep_lease,omitempty"`
	Previous  bool        `json:"previous,omitempty"`
	Limit     uint64      `json:"limit,omitempty"`
	KeysOnly  bool        `json:"keys_only,omitempty"`
	CountOnly bool        `json:"count_only,omitempty"`
	Txn       *TxnRequest `json:"txn,omitempty"`
	Encoding  string      `json:"encoding,omitempty"`
}

// MarshalJSON implements [json.Marshaler].
func (o Operation) MarshalJSON() ([]byte, error) {
	j := jsonOperation{
		Op: o.Op, Key: optional(o.Key), Lease: o.Lease, Prefix: optional(o.Prefix), To: optional(o.To),
		KeepValue: o.KeepValue, KeepLease: o.KeepLease, Previous: o.Previous,
		Limit: o.Limit, KeysOnly: o.KeysOnly, CountOnly: o.CountOnly, Txn: o.Txn,
	}
	if o.Op == OpPut && !(o.KeepValue && len(o.Value) == 0) {
		value := string(o.Value)
		j.Value = &value
	}
	if j.ranged() && o.Prefix == "" {
		j.Key, j.To = &o.Key, &o.To
		if o.Key == "" && o.To == "" {
			return nil, errRange
		}
	}
	if err := j.check(); err != nil {
		return nil, err
	}
	j.Encoding = encode(j.Key, j.Value, j.Prefix, j.To)
	if j.Txn != nil {
		return marshal(jsonOperation{Op: o.Op, Txn: o.Txn}) // it has nothing else
	}
	return j.marshal(), nil
}

// UnmarshalJSON implements [json.Unmarshaler]. It rejects what no server would accept.
func (o *Operation) UnmarshalJSON(b []byte) error {
	var j jsonOperation
	if err := UnmarshalRequest(b, &j); err != nil {
		return err
	}
	return o.set(&j)
}

func (o *Operation) set(j *jsonOperation) error {
	if err := j.check(); err != nil {
		return err
	}
	if err := decode(j.Encoding, j.Key, j.Value, j.Prefix, j.To); err != nil {
		return err
	}
	*o = Operation{
		Op: j.Op, Key: valueOf(j.Key), Lease: j.Lease, Prefix: valueOf(j.Prefix), To: valueOf(j.To),
		KeepValue: j.KeepValue, KeepLease: j.KeepLease, Previous: j.Previous,
		Limit: j.Limit, KeysOnly: j.KeysOnly, CountOnly: j.CountOnly, Txn: j.Txn,
	}
	if j.Value != nil {
		o.Value = []byte(*j.Value)
	}
	if j.ranged() && o.Key+o.Prefix+o.To == "" {
		if o.Op == OpDeleteRange { // variables that were not set must not delete everything
			return errNoBounds
		}
		o.Key = "\x00"
	}
	return nil
}

var (
	errRange    = errors.New("delete_range takes either prefix (not empty) or key and to (one may be empty); so does get_range")
	errNoBounds = errors.New(`key and to are both empty, so delete_range would delete all keys: give a bound, or for all keys set key to "\u0000"`)
)

func (j *jsonOperation) ranged() bool { return j.Op == OpDeleteRange || j.Op == OpGetRange }

// check returns an error if the fields do not fit the operation.
func (j *jsonOperation) check() error {
	put, ranged := j.Op == OpPut, j.ranged()
	switch {
	case j.Op == OpTxn:
		return j.checkNested()
	case !put && !ranged && j.Op != OpGet && j.Op != OpDelete:
		return fmt.Errorf("the operation %q is unknown: op is put, get, get_range, delete, delete_range or txn", j.Op)
	case put && (j.Value == nil) != j.KeepValue:
		return errors.New("put needs a value, or keep_value without one")
	case put && j.KeepLease && j.Lease != "":
		return errors.New("put takes a lease, or keep_lease without one")
	case !put && (j.Value != nil || j.Lease != "" || j.KeepValue || j.KeepLease):
		return fmt.Errorf("%s takes no value and no lease", j.Op)
	case !ranged && (j.Prefix != nil || j.To != nil):
		return fmt.Errorf("%s takes no prefix and no to: get_range and delete_range do", j.Op)
	case ranged && (j.Prefix == nil) == (j.Key == nil), ranged && (j.Key == nil) != (j.To == nil),
		j.Prefix != nil && *j.Prefix == "": // a variable that was not set must not delete everything
		return errRange
	}
	return j.checkReads()
}

func (j *jsonOperation) checkReads() error {
	switch {
	case j.Previous && (j.Op == OpGet || j.Op == OpGetRange):
		return fmt.Errorf("%s takes no previous: it changes nothing", j.Op)
	case j.Op != OpGetRange && (j.Limit != 0 || j.KeysOnly || j.CountOnly):
		return fmt.Errorf("%s takes no limit, keys_only or count_only: get_range does", j.Op)
	case j.Txn != nil:
		return fmt.Errorf("%s takes no txn", j.Op)
	}
	return nil
}

func (j *jsonOperation) checkNested() error {
	bare := *j
	bare.Op, bare.Txn = "", nil
	if j.Txn == nil || bare != (jsonOperation{}) {
		return errors.New("txn takes a transaction as its txn, and nothing else")
	}
	return nil
}
