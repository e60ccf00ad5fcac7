package command

import (
	"testing"

	"google.golang.org/protobuf/proto"

	pb "github.com/forkbikash/keyval/core/command/commandpb"
)

// The schema covers no command that holds something unknown.
func FuzzSchema(f *testing.F) {
	for _, c := range append(everyCommand(), &pb.Command{}, Write(&pb.Mutation{}),
		&pb.Command{Op: &pb.Command_Txn{Txn: &pb.Txn{Compare: []*pb.Compare{CompareModRevision([]byte("k"), 99, 1)}}}},
	) {
		b, err := proto.Marshal(c)
		if err != nil {
			f.Fatal(err)
		}
		f.Add(b)
		f.Add(append(b, 15<<3, 1))  // an unknown field
		f.Add(append(b, 1<<3|2, 0)) // a known field of another type
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		c := &pb.Command{}
		if proto.Unmarshal(b, c) == nil && commandSchema().covers(b) && HasUnknown(c) {
			t.Errorf("the schema covers %v, which holds something unknown", c)
		}
	})
}

func TestSchemaCoversTransactions(t *testing.T) {
	for _, c := range everyCommand() {
		if b, err := proto.Marshal(c); c.GetTxn() != nil && (err != nil || !commandSchema().covers(b)) {
			t.Errorf("the schema does not cover %v: %v", c, err)
		}
	}
}
