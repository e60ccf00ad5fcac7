package command

import (
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// Version is the newest entry version that this build writes. It reads every version from 1 on.
// Package fsm documents what each version changes.
const Version = 13

// OldestWritten is the oldest version that this build writes. A cluster with older data switches to it
// with the first entry of a leader.
const OldestWritten = 11

// firstVersion is what every release reads.
const firstVersion = 1

// appendFitted appends an encoded field whose message has the schema s, without the fields that a
// version omits. It returns false if the version refuses one. It overwrites field, and never makes it
// longer, so out may end where field begins.
//
// A cluster can stay at an older version for days, so this avoids reflection and allocations.
func (s *schema) appendFitted(out, field []byte, version uint32) (_ []byte, ok bool) {
	_, _, tagSize := protowire.ConsumeTag(field)
	b, _ := protowire.ConsumeBytes(field[tagSize:])
	kept := b[:0]
	for len(b) > 0 {
		number, wireType, n := protowire.ConsumeField(b)
		if n < 0 || int(number) >= len(s.fields) {
			return nil, false
		}
		switch f := &s.fields[number]; {
		case f.Version > version && f.Omitted:
		case f.Version > version, f.enum != nil && f.enumVersion(b[:n]) > version:
			return nil, false
		case f.message != nil && wireType == protowire.BytesType:
			if kept, ok = f.message.appendFitted(kept, b[:n], version); !ok {
				return nil, false
			}
		default:
			kept = append(kept, b[:n]...)
		}
		b = b[n:]
	}
	return protowire.AppendBytes(append(out, field[:tagSize]...), kept), true
}

// enumVersion returns the first version that has the values of an encoded field, which may be a packed list.
func (f *schemaField) enumVersion(field []byte) (version uint32) {
	_, wireType, n := protowire.ConsumeTag(field)
	values := fields{rest: field[n:]}
	if wireType == protowire.BytesType {
		values.rest, _ = protowire.ConsumeBytes(values.rest)
	}
	for len(values.rest) > 0 {
		value, n := protowire.ConsumeVarint(values.rest)
		values.skip(n)
		version = max(version, f.enum[protoreflect.EnumNumber(value)])
	}
	return version
}
