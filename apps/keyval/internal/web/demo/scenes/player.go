package scenes

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/forkbikash/keyval/apps/keyval/internal/web/demo/cluster"
	"github.com/forkbikash/keyval/apps/keyval/internal/web/demo/recording"
)

// ErrNoScene means that no scene has the given name.
var ErrNoScene = errors.New("no such scene")

// Player plays scenes on a cluster, one at a time. It is safe for concurrent use.
type Player struct {
	cluster *cluster.Cluster
	record  *recording.Recorder
	playing chan playing // holds the current scene, which may be over
	gate    atomic.Pointer[gate]
}

// Options configure how a scene is played.
type Options struct {
	// Scale is that of the scene's cluster; see [cluster.Setup]. Zero keeps the current one.
	Scale float64
	// Manual makes the scene wait for [Player.Continue] before each action. Otherwise it waits
	// for an estimated reading time.
	Manual bool
}

type playing struct {
	cancel context.CancelFunc
	over   chan struct{}
}

// NewPlayer returns a Player for a cluster and its recording.
func NewPlayer(c *cluster.Cluster, record *recording.Recorder) *Player {
	p := &Player{cluster: c, record: record, playing: make(chan playing, 1)}
	over := make(chan struct{})
	close(over)
	p.playing <- playing{func() {}, over}
	return p
}

// Play is [Player.Start] with default options.
func (p *Player) Play(name string) error { return p.Start(name, Options{}) }

// Start stops the current scene and starts the named one. An empty name starts none.
func (p *Player) Start(name string, o Options) error {
	var scene Scene
	for _, s := range All() {
		if s.Name == name {
			scene = s
		}
	}
	if name != "" && scene.Name == "" {
		return fmt.Errorf("%w: %q", ErrNoScene, name)
	}
	if o.Scale != 0 {
		if err := (cluster.Setup{Nodes: 3, Scale: o.Scale}).Check(); err != nil {
			return err
		}
	}
	old := <-p.playing
	old.cancel()
	<-old.over
	ctx, cancel := context.WithCancel(context.Background())
	next := playing{cancel, make(chan struct{})}
	p.playing <- next
	if name == "" {
		close(next.over)
		p.record.Add(recording.SceneState{})
		return nil
	}
	go func() {
		defer close(next.over)
		_ = p.play(ctx, scene, o) // play records the error for the page
	}()
	return nil
}

// Continue resumes a scene that waits after showing the given number of texts. Otherwise it does
// nothing, so that a double click or a second window cannot skip a step.
func (p *Player) Continue(texts int) {
	if at := p.gate.Load(); at != nil && at.texts == texts && p.gate.CompareAndSwap(at, nil) {
		close(at.open)
	}
}

// play runs a scene and records how it ended.
func (p *Player) play(ctx context.Context, s Scene, o Options) error {
	running, cancel := context.WithCancel(ctx)
	g := &guide{ctx: running, cluster: p.cluster, record: p.record, options: o, gate: &p.gate, names: map[string]string{}}
	p.record.Add(recording.SceneState{Name: s.Name})
	err := g.run(s)
	cancel()
	g.writes.Wait()
	p.cluster.DelayVotes(false) // the scene may have stopped halfway
	if ctx.Err() != nil {
		return err
	}
	if err != nil {
		g.show("The cluster did not behave as this scene expects, possibly because of a change that you made. Restart the scene.", recording.SceneState{Over: true})
		return err
	}
	g.state.Over = true
	p.record.Add(g.state)
	return nil
}

// Close stops the current scene and waits for it.
func (p *Player) Close() {
	old := <-p.playing
	old.cancel()
	<-old.over
	p.playing <- old
}
