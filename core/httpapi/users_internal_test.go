package httpapi

import (
	"slices"
	"testing"

	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/core/command/commandpb"
)

func TestNewRightsHaveTheirOwnField(t *testing.T) {
	got := wireRole(&commandpb.Role{Rights: []commandpb.Right{commandpb.Right_RIGHT_METRICS, commandpb.Right_RIGHT_ARCHIVE}})
	if !slices.Equal(got.Rights, []string{api.RightMetrics}) || !slices.Equal(got.MoreRights, []string{api.RightArchive}) {
		t.Errorf("got the rights %q and %q, want metrics and archive", got.Rights, got.MoreRights)
	}
}
