package command

import (
	"errors"
	"fmt"
	"slices"
	"testing"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	pb "github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/internal/format"
)

// A path leads from a command through fields, and may end with an enum value.
type path []protoreflect.Descriptor

// pathsBelow returns the paths that continue p in the message m, and use no field twice.
func pathsBelow(p path, m protoreflect.MessageDescriptor) (all []path) {
	for i := range m.Fields().Len() {
		f := m.Fields().Get(i)
		switch next := append(slices.Clip(p), f); {
		case slices.Contains(p, protoreflect.Descriptor(f)):
		case f.Message() != nil:
			all = append(append(all, next), pathsBelow(next, f.Message())...)
		case f.Enum() != nil:
			for j := 1; j < f.Enum().Values().Len(); j++ { // the first value is not encoded
				all = append(all, append(slices.Clip(next), f.Enum().Values().Get(j)))
			}
		default:
			all = append(all, next)
		}
	}
	return all
}

// command returns a command with the fields of p. Its other oneofs have their first case, so that it
// can be decoded.
func (p path) command() *pb.Command {
	c := new(pb.Command)
	if p.fill(c.ProtoReflect()); c.GetNoop() != nil {
		c.Op = Write(Put(nil, []byte("x"))).GetOp() // which has its own encoder
	}
	return c
}

func (p path) fill(m protoreflect.Message) {
	if len(p) > 0 {
		p[1:].set(m, p[0].(protoreflect.FieldDescriptor))
	}
	for i := range m.Descriptor().Oneofs().Len() {
		if o := m.Descriptor().Oneofs().Get(i); !o.IsSynthetic() && m.WhichOneof(o) == nil {
			path{}.set(m, o.Fields().Get(0))
		}
	}
}

// set gives the field f a value with the rest of a path.
func (p path) set(m protoreflect.Message, f protoreflect.FieldDescriptor) {
	v := m.NewField(f)
	if f.IsList() {
		v = v.List().NewElement()
	}
	switch {
	case f.Message() != nil:
		p.fill(v.Message())
	case f.Enum() == nil:
		v = protoreflect.ValueOf(nonzero[f.Kind()])
	case len(p) > 0:
		v = protoreflect.ValueOfEnum(p[0].(protoreflect.EnumValueDescriptor).Number())
	}
	if f.IsList() {
		m.Mutable(f).List().Append(v)
	} else {
		m.Set(f, v)
	}
}

var nonzero = map[protoreflect.Kind]any{
	protoreflect.BoolKind: true, protoreflect.StringKind: "x", protoreflect.BytesKind: []byte("x"), protoreflect.Int64Kind: int64(1),
	protoreflect.Uint32Kind: uint32(1), protoreflect.Uint64Kind: uint64(1), protoreflect.Fixed64Kind: uint64(1),
}

// Each field and enum value is tried in each place where it can occur, with each version.
func TestOlderVersionsRefuseOrOmitEachField(t *testing.T) {
	for _, p := range pathsBelow(nil, new(pb.Command).ProtoReflect().Descriptor()) {
		c := p.command()
		if last := p[len(p)-1]; format.Of(last).Version > Version {
			t.Fatalf("%s needs a row in core/internal/format with a version of at most %d", last.FullName(), Version)
		}
		for version := byte(firstVersion); version <= Version; version++ {
			entry, err := Append([]byte{version}, c)
			want := c
			switch at := slices.IndexFunc(p, func(d protoreflect.Descriptor) bool { return format.Of(d).Version > uint32(version) }); {
			case at < 0:
			case format.Of(p[at]).Omitted:
				want = p[:at].command()
			default:
				if !errors.Is(err, ErrTooNew) || len(entry) != 1 {
					t.Errorf("version %d: %v gave %x, %v, want %v", version, c, entry, err, ErrTooNew)
				}
				continue
			}
			if got, _ := Decode(entry); len(got) != 1 || !proto.Equal(got[0], want) {
				t.Errorf("version %d: %v gave %v, %v, want %v", version, c, got, err, want)
			}
		}
		if want := p.command(); !proto.Equal(c, want) {
			t.Errorf("Append changed %v to %v", want, c)
		}
	}
}

// An omitted field shortens the messages around it, and possibly their lengths.
func TestOmissionKeepsTheRestOfTheEntry(t *testing.T) {
	for size := range 300 {
		txn := func(by *pb.Selection) *pb.Command {
			scan := Scan(&pb.Scan{From: slices.Repeat([]byte("k"), size), Selection: by})
			return Txn(nil, []*pb.Operation{scan, Nested(&pb.Txn{Success: []*pb.Operation{scan}}), Get([]byte("last"))}, nil)
		}
		entry, want := entryOf(t, Noop()), entryOf(t, Noop(), txn(nil))
		entry[0], want[0] = 4, 4
		if got, err := Append(entry, txn(&pb.Selection{Limit: 1})); err != nil || !slices.Equal(got, want) {
			t.Fatalf("got %x, %v, want %x", got, err, want)
		}
	}
}

func BenchmarkAppend(b *testing.B) {
	key := make([]byte, 16)
	put := Put(key, make([]byte, 128))
	for name, c := range map[string]*pb.Command{
		"put":   Write(put),
		"token": {Op: Write(put).GetOp(), User: 1, Token: 2},
		"txn":   Txn([]*pb.Compare{CompareModRevision(key, Equal, 1)}, []*pb.Operation{Do(put)}, []*pb.Operation{Get(key)}),
	} {
		for version := byte(9); version <= Version; version++ {
			b.Run(fmt.Sprintf("%s/version=%d", name, version), func(b *testing.B) {
				entry := append(make([]byte, 0, 1024), version)
				b.ReportAllocs()
				for b.Loop() {
					if _, err := Append(entry, c); err != nil {
						b.Fatal(err)
					}
				}
			})
		}
	}
}
