package fsm

import (
	"errors"
	"strconv"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/forkbikash/keyval/core/command"
	pb "github.com/forkbikash/keyval/core/command/commandpb"
)

func TestArchiveReports(t *testing.T) {
	const now = 1_800_000_000_000
	l := &limited{State: New(), t: t, now: time.UnixMilli(now)}
	empty := snapshotOf(t, follow(t, New(), put("a", "1")))
	l.must(command.ReportArchive(&pb.Archive{Name: "a", KeepSeconds: 1, FromMs: 1, ToMs: now + 1000, LastGapMs: 2}))
	l.must(command.ReportArchive(&pb.Archive{Name: "a", VerifiedMs: 3, VerifyError: "damaged"}))
	l.must(command.ReportArchive(&pb.Archive{Name: "a", KeepSeconds: 9, Error: "full"}))
	want := &pb.Archive{Name: "a", StartedMs: now, KeepSeconds: 9, FromMs: 1, ToMs: now, LastGapMs: 2, Error: "full", VerifiedMs: 3, VerifyError: "damaged"}
	for name, s := range map[string]*State{
		"the state": l.State, "a replica": restored(t, l.State),
		"the state after a restore": follow(t, restored(t, l.State), restoration(1, empty, 1<<20, false)...),
	} {
		if got := s.Archives(); len(got) != 1 || !proto.Equal(got[0], want) {
			t.Errorf("%s has %v, want %v", name, got, want)
		}
	}
	for i := 1; i < maxArchives; i++ {
		l.must(command.ReportArchive(&pb.Archive{Name: strconv.Itoa(i)}))
	}
	another := command.ReportArchive(&pb.Archive{Name: "b"})
	if err := l.try(another); !errors.Is(err, ErrTooManyArchives) {
		t.Errorf("got %v, want %v", err, ErrTooManyArchives)
	}
	l.must(command.ForgetArchive("a"))
	l.must(another)
	if l.Revision() != 0 {
		t.Errorf("the reports have created %d revisions, want none", l.Revision())
	}
}

func TestChecksumCoversArchives(t *testing.T) {
	hash := func(a *pb.Archive) uint64 {
		return newCluster().changed(func(c *cluster) { c.archives = []*pb.Archive{a} }).hash
	}
	values := map[protoreflect.Kind]any{protoreflect.StringKind: "x", protoreflect.Int64Kind: int64(1), protoreflect.Uint32Kind: uint32(1)}
	fields := new(pb.Archive).ProtoReflect().Descriptor().Fields()
	for i := range fields.Len() {
		a, f := new(pb.Archive), fields.Get(i)
		if a.ProtoReflect().Set(f, protoreflect.ValueOf(values[f.Kind()])); hash(a) == hash(new(pb.Archive)) {
			t.Errorf("the checksum omits %s", f.Name())
		}
	}
}

func TestSnapshotKeepsItsArchives(t *testing.T) {
	report := func(name, failure string) *pb.Command {
		return command.ReportArchive(&pb.Archive{Name: name, Error: failure})
	}
	for _, later := range []*pb.Command{command.ForgetArchive("b"), report("b", "full"), report("a", "")} {
		s := follow(t, New(), report("b", ""), report("c", ""), report("d", ""))
		sn, want := s.Snapshot(), s.Summary()
		follow(t, s, later)
		if got := writeAndRestore(t, sn).Summary(); got != want {
			t.Errorf("after %v, an earlier snapshot has %+v, want %+v", later, got, want)
		}
		sn.Release()
	}
}
