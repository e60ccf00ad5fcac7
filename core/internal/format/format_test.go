package format

import (
	"fmt"
	"hash/crc32"
	"maps"
	"testing"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/fsm/snapshotpb"
	"github.com/forkbikash/keyval/core/setting"
)

// A scope is a file or a message.
type scope interface {
	Messages() protoreflect.MessageDescriptors
	Enums() protoreflect.EnumDescriptors
}

// declaredIn returns the fields and enum values of a scope, at any depth.
func declaredIn(s scope) (all []protoreflect.Descriptor) {
	for i := range s.Enums().Len() {
		values := s.Enums().Get(i).Values()
		for j := range values.Len() {
			all = append(all, values.Get(j))
		}
	}
	for i := range s.Messages().Len() {
		m := s.Messages().Get(i)
		for j := range m.Fields().Len() {
			all = append(all, m.Fields().Get(j))
		}
		all = append(all, declaredIn(m)...)
	}
	return all
}

func declared() []protoreflect.Descriptor {
	return append(declaredIn(commandpb.File_command_commandpb_command_proto), declaredIn(snapshotpb.File_fsm_snapshotpb_snapshot_proto)...)
}

func TestEveryFieldHasARow(t *testing.T) {
	unused := maps.Clone(fields)
	for _, d := range declared() {
		k := key{d.Parent().FullName(), d.Name()}
		if _, found := unused[k]; !found {
			t.Errorf("%s has no version: add a row to table.go, or to package setting", d.FullName())
		}
		delete(unused, k)
	}
	for k := range unused {
		t.Errorf("%s.%s has a row, but does not exist", k.parent, k.name)
	}
}

// A release adds its version here.
func TestReleasedVersionsAreUnchanged(t *testing.T) {
	released := map[uint32]uint32{
		1: 0xb0568abd, 2: 0x61c63411, 3: 0x47bde6c1, 4: 0xe6fbf9d8, 5: 0x504d0588,
		6: 0xc2eab295, 7: 0xef5a652d, 8: 0xd5640cc4, 9: 0x8e6ea7ac, 10: 0xf6d0d4bb,
		11: 0x24971105, 12: 0xe64b9b7d,
	}
	sums := map[uint32]uint32{}
	add := func(version uint32, facts ...any) { sums[version] += crc32.ChecksumIEEE(fmt.Appendln(nil, facts...)) }
	for _, d := range declared() {
		switch d := d.(type) {
		case protoreflect.FieldDescriptor:
			add(Of(d).Version, d.FullName(), d.Number(), d.Kind(), d.IsList(), Of(d).Omitted)
		case protoreflect.EnumValueDescriptor:
			add(Of(d).Version, d.FullName(), d.Number())
		}
	}
	for _, s := range setting.All() {
		add(s.Version, s.Name, s.Default, s.Min, s.Max)
	}
	for version, want := range released {
		if got := sums[version]; got != want {
			t.Errorf("version %d has the checksum %#08x, want %#08x: it is released, so put the change in a new version", version, got, want)
		}
	}
}

func TestSinceIsTheNewestVersionInAList(t *testing.T) {
	for _, c := range []struct {
		m    proto.Message
		want uint32
	}{
		{&commandpb.Role{Rights: []commandpb.Right{commandpb.Right_RIGHT_BACKUP, commandpb.Right_RIGHT_ARCHIVE, commandpb.Right_RIGHT_BACKUP}}, 10},
		{&commandpb.Write{Mutations: []*commandpb.Mutation{{}, {Previous: true}, {}}}, 4},
	} {
		if got := Since(c.m); got != c.want {
			t.Errorf("%v: got version %d, want %d", c.m, got, c.want)
		}
	}
}
