package service

import (
	"context"
	"maps"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/fsm"
	"github.com/forkbikash/keyval/core/leaderlink"
	"github.com/forkbikash/keyval/core/node"
)

// restoring is a link at whose read barrier the node applies a restore.
type restoring struct {
	*fixture
	backup *fixture
	sent   chan map[uint64]int64
}

func (r restoring) ReadBarrier(context.Context, node.ReadOptions) (time.Duration, error) {
	r.State = r.backup.State
	return 0, nil
}

func (r restoring) Leader() (node.Peer, bool) { return node.Peer{ID: r.ID()}, true }

func (r restoring) ProposeAll(_ context.Context, commands []*commandpb.Command) ([]fsm.Result, error) {
	uses := map[uint64]int64{}
	for _, c := range commands {
		use := c.GetChangeAccess().GetUseToken()
		uses[use.GetId()] = use.GetUsedMs()
	}
	r.sent <- uses
	return nil, nil
}

// After a restore, a token's id may be that of a token from the backup.
func TestTokenUseIsNotRecordedForRestoredToken(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, true, false)
		link := restoring{f, newFixture(t, true, false), make(chan map[uint64]int64, 2)}
		f.s.cfg.Node, f.s.link = link, leaderlink.New(link, "", nil)
		f.s.cfg.Credentials.Rules = f.s.rules // follows f.State
		use := func(bearer string) (id uint64, recorded map[uint64]int64) {
			_, token, err := f.s.cfg.Credentials.Token(strings.TrimPrefix(bearer, "Bearer "))
			if err != nil {
				t.Fatal(err)
			}
			synctest.Sleep(useDelay)
			select {
			case recorded = <-link.sent:
			default:
			}
			return token.GetId(), recorded
		}
		id, got := use(f.bearer)
		if got != nil {
			t.Fatalf("the use of the replaced token was recorded as %v", got)
		}
		want := map[uint64]int64{id: time.Now().UnixMilli()}
		if _, got := use(link.backup.bearer); !maps.Equal(got, want) {
			t.Errorf("the use of the restored token: got %v, want %v", got, want)
		}
	})
}
