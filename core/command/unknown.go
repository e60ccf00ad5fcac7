package command

import (
	"sync"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	pb "github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/internal/format"
)

// HasUnknown reports whether m holds, at any depth, a field, oneof case or enum value that this
// build does not know.
func HasUnknown(m proto.Message) bool {
	return holdsUnknown(m.ProtoReflect())
}

func hasUnknown(m proto.Message) bool {
	return len(m.ProtoReflect().GetUnknown()) > 0
}

func holdsUnknown(m protoreflect.Message) bool {
	found := len(m.GetUnknown()) > 0 || missingOneof(m)
	m.Range(func(field protoreflect.FieldDescriptor, v protoreflect.Value) bool {
		switch {
		case found || field.IsMap():
		case field.Enum() != nil && field.IsList():
			for i := range v.List().Len() {
				found = found || field.Enum().Values().ByNumber(v.List().Get(i).Enum()) == nil
			}
		case field.Enum() != nil:
			found = field.Enum().Values().ByNumber(v.Enum()) == nil
		case field.Message() == nil:
		case field.IsList():
			for i := range v.List().Len() {
				found = found || holdsUnknown(v.List().Get(i).Message())
			}
		default:
			found = holdsUnknown(v.Message())
		}
		return !found
	})
	return found
}

// missingOneof reports whether m has a oneof with no case set.
func missingOneof(m protoreflect.Message) bool {
	oneofs := m.Descriptor().Oneofs()
	for i := range oneofs.Len() {
		if o := oneofs.Get(i); !o.IsSynthetic() && m.WhichOneof(o) == nil {
			return true
		}
	}
	return false
}

// A schema is the table of a message's fields. Checking the encoded message against it takes a
// fraction of the time that [HasUnknown] needs for reflection.
type schema struct {
	fields []schemaField // by number
	oneofs uint64        // a bit for each oneof that must be set
}

type schemaField struct {
	format.Field
	known    bool
	wireType protowire.Type
	oneof    uint64
	message  *schema
	enum     map[protoreflect.EnumNumber]uint32 // the version of each value
}

var commandSchema = sync.OnceValue(func() *schema {
	return schemaOf(new(pb.Command).ProtoReflect().Descriptor(), map[protoreflect.FullName]*schema{})
})

// schemaOf returns the schema of a message. seen holds those built so far, because messages nest.
func schemaOf(d protoreflect.MessageDescriptor, seen map[protoreflect.FullName]*schema) *schema {
	if s := seen[d.FullName()]; s != nil {
		return s
	}
	s := new(schema)
	seen[d.FullName()] = s
	for i := range d.Fields().Len() {
		field := d.Fields().Get(i)
		f := schemaField{Field: format.Of(field), known: true}
		switch field.Kind() {
		case protoreflect.MessageKind:
			f.wireType, f.message = protowire.BytesType, schemaOf(field.Message(), seen)
		case protoreflect.BytesKind, protoreflect.StringKind:
			f.wireType = protowire.BytesType
		case protoreflect.Fixed64Kind:
			f.wireType = protowire.Fixed64Type
		case protoreflect.EnumKind:
			f.enum = map[protoreflect.EnumNumber]uint32{}
			for j := range field.Enum().Values().Len() {
				value := field.Enum().Values().Get(j)
				f.enum[value.Number()] = format.Of(value).Version
			}
		case protoreflect.BoolKind, protoreflect.Uint32Kind, protoreflect.Uint64Kind, protoreflect.Int64Kind:
		default:
			f.known = false
		}
		if o := field.ContainingOneof(); o != nil && !o.IsSynthetic() {
			f.oneof = 1 << o.Index()
			s.oneofs |= f.oneof
		}
		s.fields = append(s.fields, make([]schemaField, max(0, int(field.Number())+1-len(s.fields)))...)
		s.fields[field.Number()] = f
	}
	return s
}

// covers reports whether the encoded message b certainly holds nothing unknown. It also returns
// false for forms that it does not check, such as packed lists. proto.Unmarshal must have accepted
// b, which bounds the recursion.
func (s *schema) covers(b []byte) bool {
	oneofs := uint64(0)
	for len(b) > 0 {
		number, wireType, n := protowire.ConsumeTag(b)
		if n < 0 || int(number) >= len(s.fields) {
			return false
		}
		f := &s.fields[number]
		if !f.known || f.wireType != wireType {
			return false
		}
		b = b[n:]
		if n = protowire.ConsumeFieldValue(number, wireType, b); n < 0 || !f.covers(b[:n]) {
			return false
		}
		b, oneofs = b[n:], oneofs|f.oneof
	}
	return oneofs == s.oneofs
}

func (f *schemaField) covers(value []byte) bool {
	switch {
	case f.message != nil:
		message, _ := protowire.ConsumeBytes(value)
		return f.message.covers(message)
	case f.enum != nil:
		n, _ := protowire.ConsumeVarint(value)
		return f.enum[protoreflect.EnumNumber(n)] != 0
	}
	return true
}
