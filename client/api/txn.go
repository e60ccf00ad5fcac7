package api

import (
	"encoding/json"
	"errors"
	"fmt"
)

// TxnRequest is the body of POST /txn. If all of Compare hold, Success is done,
// else Failure: atomically, in order and at one revision. Each of the three may
// be empty, and has at most 128 entries unless the cluster is set otherwise.
type TxnRequest struct {
	Compare []Compare   `json:"compare,omitempty"`
	Success []Operation `json:"success,omitempty"`
	Failure []Operation `json:"failure,omitempty"`
}

// TxnResponse answers POST /txn.
type TxnResponse struct {
	// Revision of the store after the transaction.
	Revision uint64 `json:"revision"`
	// Succeeded says whether all comparisons held, and Success was done.
	Succeeded bool `json:"succeeded"`
	// Results has one for each operation that was done, in order.
	Results []OperationResult `json:"results"`
}

// OperationResult is what an [Operation] gave.
type OperationResult struct {
	Op string `json:"op"`
	// Item is what a get found; absent if the key does not exist.
	Item *KeyValue `json:"item,omitempty"`
	// Deleted counts the keys that a delete or delete_range removed.
	Deleted *uint64 `json:"deleted,omitempty"`
	// Range is what a get_range read.
	Range *RangeResult `json:"range,omitempty"`
	// Txn is the outcome of a transaction within this one.
	Txn *TxnOutcome `json:"txn,omitempty"`
	// Previous is what there was before, where that was asked for; nil if there was nothing.
	Previous *[]KeyValue `json:"previous,omitempty"`
}

// RangeResult is the keys that were read of a range, and how many it has.
type RangeResult struct {
	Count uint64     `json:"count"`
	Items []KeyValue `json:"items"`
}

// TxnOutcome is that of a transaction, as in a [TxnResponse].
type TxnOutcome struct {
	Succeeded bool              `json:"succeeded"`
	Results   []OperationResult `json:"results"`
}

// CompactRequest is the body of POST /compact, which gives up the history before a revision. The
// answer is a [WriteResponse].
type CompactRequest struct {
	Revision uint64 `json:"revision"`
}

// What a [Compare] looks at.
const (
	TargetValue          = "value"
	TargetVersion        = "version"
	TargetCreateRevision = "create_revision"
	TargetModRevision    = "mod_revision"
	TargetExists         = "exists"
	TargetLease          = "lease"
)

// How a [Compare] compares. Values are compared byte by byte; false is less than
// true.
const (
	Equal    = "="
	NotEqual = "!="
	Less     = "<"
	Greater  = ">"
)

// Compare holds if what Target names of a key stands in the relation Op to what
// is given. Of a key that does not exist, the version and revisions are 0, and no
// comparison of its value holds. Its JSON is one of
//
//	{"key","target","op","value"}
//	{"prefix","target","op","value"}
//	{"key","to","target","op","value"}
//
// where "value" is a string, a number or a boolean, as the target is. An
// "encoding" of "base64" is that of the keys, and of a value that is one.
type Compare struct {
	Key    string
	Target string
	Op     string
	Value  []byte // for TargetValue
	Number uint64 // for TargetVersion, TargetCreateRevision and TargetModRevision
	Exists bool   // for TargetExists
	Lease  string // for TargetLease: the id, empty for none

	// With a Prefix it must hold for all keys that begin so, and with All for those from Key
	// to below To; an empty To means all that follow. Where there are none, it must hold for a
	// key that does not exist. Members of older releases refuse these, and TargetLease.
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

// UnmarshalJSON implements [json.Unmarshaler]. It refuses what no server would
// take.
func (c *Compare) UnmarshalJSON(b []byte) (err error) {
	var j jsonCompare
	if err := unmarshalRequest(b, &j); err != nil {
		return err
	}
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
		return errors.New("a comparison has a key, or a prefix that is not empty, or key and to")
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

// decodeValue reads what is compared with. It returns the text that may be encoded.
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
	if raw == nil || string(raw) == "null" || json.Unmarshal(raw, value) != nil {
		return nil, fmt.Errorf("a comparison of %s needs %s as its value", c.Target, kind)
	}
	return text, nil
}

func unknownTarget(target string) error {
	return fmt.Errorf("the target %q is unknown: it is value, version, create_revision, mod_revision, exists or lease", target)
}

// What an [Operation] does.
const (
	OpPut         = "put"
	OpGet         = "get"
	OpGetRange    = "get_range"
	OpDelete      = "delete"
	OpDeleteRange = "delete_range"
	OpTxn         = "txn"
)

// Operation is a step of a transaction. It sees what those before it did. Its
// JSON is one of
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
// with "encoding" as [Base64] says. Members of older releases know no get_range and no txn,
// and none of the fields from KeepValue on.
type Operation struct {
	Op  string
	Key string
	// Value and Lease are for OpPut. Lease is the id of one that the key goes with;
	// empty for none.
	Value []byte
	Lease string
	// Ranges are the keys that begin with Prefix, or those from Key to
	// below To. An empty To means all that follow, so that a Key of "\x00" and no To
	// are all keys there are.
	Prefix string
	To     string

	// With KeepValue a put leaves the value as it is, and with KeepLease the lease. The key
	// must exist then.
	KeepValue, KeepLease bool
	// Previous has a put or a deletion answer with what was there before.
	Previous bool
	// Limit is the most keys that OpGetRange reads, 0 for all; it counts them in any case.
	Limit               uint64
	KeysOnly, CountOnly bool
	// Txn is for OpTxn. Its comparisons are about the state before the outermost transaction.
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
	return marshal(j)
}

// UnmarshalJSON implements [json.Unmarshaler]. It refuses what no server would
// take.
func (o *Operation) UnmarshalJSON(b []byte) error {
	var j jsonOperation
	if err := unmarshalRequest(b, &j); err != nil {
		return err
	}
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
		o.Key = "\x00"
	}
	return nil
}

var errRange = errors.New("delete_range takes either prefix, which is not empty, or key and to, which may be; get_range does, too")

func (j *jsonOperation) ranged() bool { return j.Op == OpDeleteRange || j.Op == OpGetRange }

// check says whether the fields are those of the operation.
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
		return fmt.Errorf("%s takes no limit, keys_only and count_only: get_range does", j.Op)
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
