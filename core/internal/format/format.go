// Package format knows which version of log entries and snapshots has added each field and enum value.
// An older release stops at a field that it does not know, so nothing may be written before its version.
package format

import (
	"math"
	"strings"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/forkbikash/keyval/core/setting"
)

// A Field describes a field of a message, or a value of an enum.
type Field struct {
	// Version is the first version that has it.
	Version uint32
	// Omitted reports whether older entries leave it out. Otherwise they refuse the command.
	Omitted bool
}

const (
	entryPackage    protoreflect.FullName = "keyval.command.v1"
	snapshotPackage protoreflect.FullName = "keyval.snapshot.v1"
)

type key struct {
	parent protoreflect.FullName
	name   protoreflect.Name
}

var fields, newestInEntries = index()

func index() (all map[key]Field, newest uint32) {
	all = map[key]Field{}
	add := func(pkg protoreflect.FullName, rows ...row) {
		for _, r := range rows {
			parent := pkg + "." + protoreflect.FullName(r.parent)
			for name := range strings.FieldsSeq(r.names) {
				all[key{parent, protoreflect.Name(name)}] = Field{r.version, r.older == omit}
			}
			if pkg == entryPackage {
				newest = max(newest, r.version)
			}
		}
	}
	add(entryPackage, entryRows...)
	add(snapshotPackage, snapshotRows...)
	for _, s := range setting.All() {
		add(entryPackage, row{s.Version, refuse, "Settings", s.Name})
	}
	return all, newest
}

// NewestInEntries returns the first version whose entries can hold every command.
func NewestInEntries() uint32 { return newestInEntries }

// Of describes a field or an enum value. One without a row is newer than every version.
func Of(d protoreflect.Descriptor) Field {
	if f, found := fields[key{d.Parent().FullName(), d.Name()}]; found {
		return f
	}
	return Field{Version: math.MaxUint32}
}

// Since returns the first version that has everything in m. It ignores what this build does not know.
func Since(m proto.Message) uint32 {
	version := uint32(1)
	for f, v := range m.ProtoReflect().Range {
		version = max(version, Of(f).Version)
		if !f.IsList() {
			version = max(version, valueSince(f, v))
			continue
		}
		for i := range v.List().Len() {
			version = max(version, valueSince(f, v.List().Get(i)))
		}
	}
	return version
}

func valueSince(f protoreflect.FieldDescriptor, v protoreflect.Value) uint32 {
	if f.Message() != nil {
		return Since(v.Message().Interface())
	}
	if f.Enum() != nil {
		if value := f.Enum().Values().ByNumber(v.Enum()); value != nil {
			return Of(value).Version
		}
	}
	return 1
}
