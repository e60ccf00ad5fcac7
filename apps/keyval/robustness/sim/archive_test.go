//go:build long

package sim

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/core/httpapi"
	"github.com/forkbikash/keyval/core/node"
)

// losesEntries serves some entries without their commands, and no checksum that would reveal it.
type losesEntries struct{ *node.Node }

func (n losesEntries) Committed(ctx context.Context, index uint64, maxBytes int) (node.Committed, error) {
	c, err := n.Node.Committed(ctx, index, maxBytes)
	for i, l := range c.Entries {
		if l.Index%5 == 0 {
			c.Entries[i].Type, c.Entries[i].Data = raft.LogNoop, nil
		}
	}
	c.Checksum = 0
	return c, err
}

func TestDetectsWrongArchive(t *testing.T) {
	t.Parallel()
	r := Run(t, Config{
		Seed: 1, Nodes: 3, Length: time.Minute, Quiet: true, Archive: true, Faults: []string{"purge"},
		Serve: func(n *node.Node) httpapi.Node { return losesEntries{n} },
	})
	if err := r.Err(); err == nil || !strings.Contains(err.Error(), "checksum") {
		t.Errorf("got %v, want a wrong checksum", err)
	}
}
