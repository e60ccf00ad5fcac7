package transfer

import (
	"testing"

	"google.golang.org/protobuf/proto"

	pb "github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/fsm"
)

func TestImportOmitsSettingsThatTheClusterLacks(t *testing.T) {
	e := ownExtras{settings: fsm.New().Settings()}
	want := &pb.Settings{MaxOperations: e.settings.MaxOperations}
	if got := e.over(&pb.Settings{MaxOperations: new(uint64(1))}); !proto.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
