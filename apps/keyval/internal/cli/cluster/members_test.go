package cluster

import (
	"slices"
	"strings"
	"testing"

	"github.com/forkbikash/keyval/apps/keyval/internal/cli/session"
)

func TestMembersSortAsOnTheWebPage(t *testing.T) {
	want := strings.Fields("10.0.0.9:12000 10.0.0.10:12000 a n_1 n-1 n.1 n1 node node2 Node2 node02a node10 Z")
	got := slices.Clone(want)
	slices.Reverse(got)
	if slices.SortFunc(got, session.CompareIDs); !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
