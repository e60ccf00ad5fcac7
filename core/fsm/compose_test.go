package fsm

import (
	"bytes"
	"testing"
	"time"

	"github.com/forkbikash/keyval/core/access"
	pb "github.com/forkbikash/keyval/core/command/commandpb"
)

func TestComposeOrigin(t *testing.T) {
	var snapshot bytes.Buffer
	c, err := ComposeOrigin(&snapshot, Origin{
		ClusterID: "new", Index: 1, Term: 1, Revision: 1000, Settings: &pb.Settings{MaxOperations: new(uint64(128))}, LastID: 5,
		Access: access.Records{Enforced: true, Users: []*pb.User{{Id: 5, Name: "a:b", Roles: []string{access.Root}}}},
	})
	if err != nil {
		t.Fatal(err)
	}
	if err := c.Add(KeyValue{Key: "a", CreateRevision: 2, ModRevision: 3, Version: 2, Lease: 9}); err != nil {
		t.Fatal(err)
	}
	if err := c.End([]Lease{{ID: 9, TTL: time.Minute, Owner: 5}}); err != nil {
		t.Fatal(err)
	}
	s, err := Restore(&snapshot)
	if err != nil {
		t.Fatal(err)
	}
	if s.Revision() != 1000 || s.ClusterID() != "new" || !s.Access().Enforced() || s.HasDefault("max_operations") || s.Leases()[0].Owner != 5 || s.Size() != c.Size() {
		t.Errorf("got revision %d of cluster %q, with %+v and %v", s.Revision(), s.ClusterID(), s.Access().Records(), s.Leases())
	}
	checkInside(t, s)
	if r := applyNewest(s, put("a", "1")); r.Err != nil || r.Revision != 1001 {
		t.Errorf("the next write got %+v, want revision 1001", r)
	}
}
