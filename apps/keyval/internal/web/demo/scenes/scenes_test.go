package scenes

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/internal/web/demo/cluster"
	"github.com/forkbikash/keyval/apps/keyval/internal/web/demo/recording"
)

// withPlayer runs f in virtual time.
func withPlayer(t *testing.T, f func(t *testing.T, p *Player)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		record := recording.New()
		c, err := cluster.Open(cluster.Setup{Nodes: 3, Scale: cluster.DefaultScale}, record)
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		p := NewPlayer(c, record)
		defer p.Close()
		f(t, p)
	})
}

// nextStop waits until the scene waits for the user or is over.
func nextStop(p *Player) (s recording.SceneState) {
	for !s.Waiting && !s.Over {
		time.Sleep(pollInterval)
		p.record.View(func(p *recording.Picture) { s = p.Scene })
	}
	return s
}

// A step fails if the cluster does not do what its text says, however fast or slowly the user reads.
func TestScenesFinish(t *testing.T) {
	for _, s := range All() {
		for _, reading := range []time.Duration{0, 30 * time.Second} {
			t.Run(fmt.Sprint(s.Name, "/", reading), func(t *testing.T) {
				withPlayer(t, func(t *testing.T, p *Player) {
					result := make(chan error)
					go func() { result <- p.play(t.Context(), s, Options{Manual: true}) }()
					state := nextStop(p)
					for ; !state.Over; state = nextStop(p) {
						time.Sleep(reading)
						p.Continue(len(state.Said))
					}
					if err := <-result; err != nil {
						t.Error(err)
					}
					if all := strings.Join(state.Said, "\n"); len(state.Said) < 3 || strings.Contains(all, "{") {
						t.Errorf("got too few texts, or a placeholder:\n%s", all)
					}
				})
			})
		}
	}
}

func TestSceneFinishesWithoutUser(t *testing.T) {
	withPlayer(t, func(t *testing.T, p *Player) {
		if err := p.play(t.Context(), catchUp(), Options{}); err != nil {
			t.Error(err)
		}
	})
}

// A scene does nothing until the user continues. Then it shows each text while that is true.
func TestSceneWaitsForContinue(t *testing.T) {
	withPlayer(t, func(t *testing.T, p *Player) {
		if err := p.Start("election", Options{Manual: true}); err != nil {
			t.Fatal(err)
		}
		first := nextStop(p)
		p.Continue(len(first.Said) + 1) // not the text at which it waits
		time.Sleep(time.Minute)
		p.record.View(func(p *recording.Picture) {
			if !p.Scene.Waiting || len(p.Scene.Said) != 1 || p.Nodes[0].Up {
				t.Errorf("without Continue: got %+v and %+v, want the first text and stopped nodes", p.Scene, p.Nodes)
			}
		})

		p.Continue(len(first.Said))
		p.Continue(len(first.Said)) // a double click
		var candidates []string     // the last text whenever there is a candidate
		for hasLeader := false; !hasLeader; {
			time.Sleep(3 * pollInterval)
			p.record.View(func(p *recording.Picture) {
				hasLeader = leads(nil, p) != ""
				if candidate(nil, p) != "" && p.Scene.Hold {
					candidates = append(candidates, p.Scene.Said[len(p.Scene.Said)-1])
				}
			})
		}
		elected := time.Now()
		if len(candidates) == 0 || !strings.Contains(candidates[0], "is now a candidate") {
			t.Errorf("during the election: got %q, want the text about the candidate", candidates)
		}
		if s := nextStop(p); time.Since(elected) > 3*pollInterval || !strings.Contains(s.Said[len(s.Said)-1], "is the leader") {
			t.Errorf("%v after the election: got %q, want the text about the leader right away", time.Since(elected), s.Said)
		}
	})
}
