package fsm

import (
	"cmp"
	"encoding/binary"
	"errors"
	"unsafe"

	"github.com/cespare/xxhash/v2"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/forkbikash/keyval/core/command"
	pb "github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/fsm/snapshotpb"
)

// This file alone lists the fields of a key: as a put sets them, in memory, for readers, and in
// snapshots. The rest of the package passes them on whole, so a new field is added only here.

// KeyValue is one version of a key. Key and Value share the state's immutable memory.
type KeyValue struct {
	Key   string
	Value Value
	// CreateRevision and ModRevision are the revisions that created the key and
	// that wrote this version; Version counts the writes since the creation.
	CreateRevision, ModRevision, Version uint64
	// Lease is the lease that the key is attached to, or 0.
	Lease uint64
}

// fields is a decoded record, without its key. The value shares the memory of its source.
type fields struct {
	create, mod, version, lease uint64
	value                       Value
}

// fieldsOfPut returns the fields that a put sets. [State.put] fills in the revisions and the version.
func fieldsOfPut(m *pb.Mutation, value Value) fields {
	return fields{lease: m.GetLease(), value: value}
}

// asPut returns the put that gives a key the contents of this version again, and its value. A version's contents are
// what a put sets, except for the lease.
func (r record) asPut() (*pb.Mutation, Value) {
	return command.Put(bytesOf(r.key()), nil), r.fields().value
}

// sameContents reports whether two versions, which may be empty, would be the same put.
func (r record) sameContents(other record) bool {
	if r.empty() || other.empty() {
		return r.empty() == other.empty()
	}
	return r.fields().contents().equal(other.fields().contents())
}

func (f fields) contents() fields {
	f.create, f.mod, f.version, f.lease = 0, 0, 0, 0
	return f
}

// keyValue converts a live record for readers.
func (r record) keyValue() KeyValue {
	f := r.fields()
	return KeyValue{
		Key: r.key(), Value: f.value,
		CreateRevision: f.create, ModRevision: f.mod, Version: f.version, Lease: f.lease,
	}
}

// fields is the inverse of [record.keyValue].
func (kv KeyValue) fields() fields {
	return fields{create: kv.CreateRevision, mod: kv.ModRevision, version: kv.Version, lease: kv.Lease, value: kv.Value}
}

// record returns a plain record, for a version that is only encoded or hashed.
func (kv KeyValue) record() record { return plainRecord(bytesOf(kv.Key), kv.fields()) }

// message converts a record for the generated code. It returns nil for the empty record.
func (r record) message() *snapshotpb.Version {
	if r.empty() {
		return nil
	}
	f := r.fields()
	return &snapshotpb.Version{CreateRevision: f.create, ModRevision: f.mod, Version: f.version, Value: f.value.Bytes(), Lease: f.lease}
}

// keyValueOf converts a key that the generated code decoded.
func keyValueOf(k *snapshotpb.Key) KeyValue {
	v := k.GetVersion()
	return KeyValue{
		Key: string(k.GetKey()), Value: ValueOf(v.GetValue()),
		CreateRevision: v.GetCreateRevision(), ModRevision: v.GetModRevision(), Version: v.GetVersion(), Lease: v.GetLease(),
	}
}

// record is one version of a key, or its tombstone, as immutable bytes:
//
//	uvarint key length | key | uvarint create revision | uvarint mod revision |
//	uvarint version | uvarint lease | value
//
// A single allocation without pointers uses the least memory and needs no scanning. The state
// checksum hashes the records of live keys, so replicas of different releases must agree on this
// layout. A tombstone has only its key and mod revision; the other numbers are 0. The zero record is
// empty, and stands for no version.
//
// In place of the value, a packed record has the hash of the plain record in eight bytes, and a packed [Value].
type record struct {
	_ [0]func() // == would compare the addresses
	// A string and the plain length would take 24 bytes, in each entry, change and edit.
	data   unsafe.Pointer
	length uint32
	plain  uint32 // length of the plain record if this one is packed, or 0
}

// newRecord returns a record for the state to keep. It packs the value if that is worthwhile.
func newRecord(key []byte, f fields) record {
	if n := f.value.Len(); n < minPacked && !packAll || n == 0 {
		return plainRecord(key, f)
	}
	scratch := scratchBuffers.Get().(*[]byte)
	defer scratchBuffers.Put(scratch)
	plain := f.value.Bytes()
	packed, ok := ValueOf(plain).pack(scratch)
	if !ok {
		return plainRecord(key, f)
	}
	b := appendHead(make([]byte, 0, headLen(key, f)+hashBytes+len(packed.data)), key, f)
	var sum xxhash.Digest
	sum.Reset()
	_, _ = sum.Write(b) // never fails
	_, _ = sum.Write(plain)
	r := recordOf(append(binary.LittleEndian.AppendUint64(b, sum.Sum64()), packed.data...))
	r.plain = uint32(len(b) + len(plain))
	return r
}

func plainRecord(key []byte, f fields) record {
	return recordOf(appendRecord(make([]byte, 0, headLen(key, f)+f.value.Len()), key, f))
}

func recordOf(b []byte) record {
	return record{data: unsafe.Pointer(unsafe.SliceData(b)), length: uint32(len(b))}
}

// headLen returns the length of a record without its value.
func headLen(key []byte, f fields) int {
	return uvarintLen(uint64(len(key))) + len(key) + uvarintLen(f.create) + uvarintLen(f.mod) +
		uvarintLen(f.version) + uvarintLen(f.lease)
}

func appendHead(b, key []byte, f fields) []byte {
	b = binary.AppendUvarint(b, uint64(len(key)))
	b = append(b, key...)
	b = binary.AppendUvarint(b, f.create)
	b = binary.AppendUvarint(b, f.mod)
	b = binary.AppendUvarint(b, f.version)
	return binary.AppendUvarint(b, f.lease)
}

func appendRecord(b, key []byte, f fields) []byte { return f.value.AppendTo(appendHead(b, key, f)) }

// newTombstone returns the record of a deletion.
func newTombstone(key string, revision uint64) record {
	return plainRecord(bytesOf(key), fields{mod: revision})
}

func (r record) empty() bool { return r.length == 0 }

// size returns the length of the plain record, which is what all replicated limits count.
func (r record) size() int { return int(cmp.Or(r.plain, r.length)) }

// sum returns the hash of the plain record.
func (r record) sum() uint64 {
	if r.plain == 0 {
		return xxhash.Sum64String(string(r.text()))
	}
	_, at := r.head()
	return binary.LittleEndian.Uint64(bytesOf(string(r.text()[at:])))
}

// equal reports whether r and other are the same version of a key, or both empty.
func (r record) equal(other record) bool {
	if r.empty() || other.empty() {
		return r.empty() == other.empty()
	}
	return r.key() == other.key() && r.fields().equal(other.fields())
}

func (f fields) equal(other fields) bool {
	return f.create == other.create && f.mod == other.mod && f.version == other.version && f.lease == other.lease &&
		f.value.Equal(other.value)
}

func (r record) key() string {
	t := r.text()
	n, at := t.uvarint(0)
	return string(t[at : at+int(n)])
}

// head returns the fields without the value, and the position after them.
func (r record) head() (f fields, at int) {
	t := r.text()
	n, at := t.uvarint(0)
	f.create, at = t.uvarint(at + int(n))
	f.mod, at = t.uvarint(at)
	f.version, at = t.uvarint(at)
	f.lease, at = t.uvarint(at)
	return f, at
}

// fields decodes the record. It does not unpack the value.
func (r record) fields() fields {
	f, at := r.head()
	if r.plain != 0 {
		f.value.plain, at = int(r.plain)-at, at+hashBytes
	}
	f.value.data = string(r.text()[at:])
	return f
}

// create returns the revision that created the key, or 0 for a tombstone.
func (r record) create() uint64 {
	t := r.text()
	n, at := t.uvarint(0)
	create, _ := t.uvarint(at + int(n))
	return create
}

// mod returns the revision that wrote the record.
func (r record) mod() uint64 {
	t := r.text()
	n, at := t.uvarint(0)
	_, at = t.uvarint(at + int(n))
	mod, _ := t.uvarint(at)
	return mod
}

// live is false for a tombstone.
func (r record) live() bool {
	t := r.text()
	n, at := t.uvarint(0)
	return t[at+int(n)] != 0 // the first byte of the create revision is 0 only for revision 0
}

// recordText is the bytes of a record.
type recordText string

func (r record) text() recordText { return recordText(unsafe.String((*byte)(r.data), r.length)) }

// uvarint reads the number at position at and returns it with the position after it. Only this file
// creates records, so they are never malformed.
func (t recordText) uvarint(at int) (uint64, int) {
	b := t[at]
	at++
	if b < 0x80 {
		return uint64(b), at
	}
	v := uint64(b & 0x7f)
	for shift := 7; ; shift += 7 {
		b = t[at]
		at++
		v |= uint64(b&0x7f) << shift
		if b < 0x80 {
			return v, at
		}
	}
}

func uvarintLen(v uint64) int {
	n := 1
	for ; v >= 0x80; v >>= 7 {
		n++
	}
	return n
}

// bytesOf returns s as a byte slice without copying. The slice must not be modified.
func bytesOf(s string) []byte {
	return unsafe.Slice(unsafe.StringData(s), len(s))
}

// stringOf returns b as a string without copying. b must not change while the string is in use.
func stringOf(b []byte) string {
	return unsafe.String(unsafe.SliceData(b), len(b))
}

// A block of keys is a snapshotpb.Keys message. It is encoded from records and decoded into them by
// hand, because the generated types would allocate a few million short-lived messages for a million
// keys. A test checks that the two encodings match.
const (
	fieldKeys = 1 // of snapshotpb.Keys

	fieldKey        = 1 // of snapshotpb.Key
	fieldKeyVersion = 2

	fieldCreate  = 1 // of snapshotpb.Version
	fieldMod     = 2
	fieldVersion = 3
	fieldValue   = 4
	fieldLease   = 5
)

// appendKey appends a record to a block.
func appendKey(b []byte, r record) []byte {
	key, f := r.key(), r.fields()
	version := numberSize(f.create) + numberSize(f.mod) + numberSize(f.version) + numberSize(f.lease)
	if f.value.Len() > 0 {
		version += 1 + protowire.SizeBytes(f.value.Len())
	}
	b = protowire.AppendTag(b, fieldKeys, protowire.BytesType)
	b = protowire.AppendVarint(b, uint64(1+protowire.SizeBytes(len(key))+1+protowire.SizeBytes(version)))
	b = protowire.AppendTag(b, fieldKey, protowire.BytesType)
	b = protowire.AppendString(b, key)
	b = protowire.AppendTag(b, fieldKeyVersion, protowire.BytesType)
	b = protowire.AppendVarint(b, uint64(version))
	b = appendNumber(b, fieldCreate, f.create)
	b = appendNumber(b, fieldMod, f.mod)
	b = appendNumber(b, fieldVersion, f.version)
	if f.value.Len() > 0 {
		b = protowire.AppendTag(b, fieldValue, protowire.BytesType)
		b = f.value.AppendTo(protowire.AppendVarint(b, uint64(f.value.Len())))
	}
	return appendNumber(b, fieldLease, f.lease)
}

// numberSize returns the size of a varint field with a one-byte tag. Zero is omitted.
func numberSize(v uint64) int {
	if v == 0 {
		return 0
	}
	return 1 + protowire.SizeVarint(v)
}

func appendNumber(b []byte, field protowire.Number, v uint64) []byte {
	if v == 0 {
		return b
	}
	return protowire.AppendVarint(protowire.AppendTag(b, field, protowire.VarintType), v)
}

// keyMessage is a snapshotpb.Key. It shares the block's memory.
type keyMessage struct {
	key []byte
	fields
}

var errField = errors.New("it has a field unknown to this release")

// eachKey calls visit for each key in a block.
func eachKey(raw []byte, visit func(keyMessage) error) error {
	return eachField(raw, func(field protowire.Number, _ uint64, message []byte) error {
		if field != fieldKeys || message == nil {
			return errField
		}
		var k keyMessage
		if err := k.parse(message); err != nil {
			return err
		}
		return visit(k)
	})
}

func (k *keyMessage) parse(b []byte) error {
	return eachField(b, func(field protowire.Number, _ uint64, bytes []byte) error {
		switch {
		case field == fieldKey && bytes != nil:
			k.key = bytes
		case field == fieldKeyVersion && bytes != nil:
			return k.parseVersion(bytes)
		default:
			return errField
		}
		return nil
	})
}

func (k *keyMessage) parseVersion(b []byte) error {
	return eachField(b, func(field protowire.Number, number uint64, bytes []byte) error {
		switch {
		case field == fieldCreate && bytes == nil:
			k.create = number
		case field == fieldMod && bytes == nil:
			k.mod = number
		case field == fieldVersion && bytes == nil:
			k.version = number
		case field == fieldLease && bytes == nil:
			k.lease = number
		case field == fieldValue && bytes != nil:
			k.value = ValueOf(bytes)
		default:
			return errField
		}
		return nil
	})
}

// eachField calls visit for each field of a message. bytes is nil for a varint field, and otherwise
// not nil.
func eachField(b []byte, visit func(field protowire.Number, number uint64, bytes []byte) error) error {
	for len(b) > 0 {
		field, kind, n := protowire.ConsumeTag(b)
		if n < 0 {
			return protowire.ParseError(n)
		}
		b = b[n:]
		var number uint64
		var bytes []byte
		switch kind {
		case protowire.VarintType:
			number, n = protowire.ConsumeVarint(b)
		case protowire.BytesType:
			if bytes, n = protowire.ConsumeBytes(b); n >= 0 && bytes == nil {
				bytes = b[n:n]
			}
		default:
			return errField
		}
		if n < 0 {
			return protowire.ParseError(n)
		}
		if err := visit(field, number, bytes); err != nil {
			return err
		}
		b = b[n:]
	}
	return nil
}
