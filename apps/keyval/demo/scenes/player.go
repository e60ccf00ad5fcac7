package scenes

import (
	"context"
	"errors"
	"fmt"

	"github.com/forkbikash/keyval/apps/keyval/demo/cluster"
	"github.com/forkbikash/keyval/apps/keyval/demo/recording"
)

// ErrNoScene means that no scene has the given name.
var ErrNoScene = errors.New("there is no such scene")

// Player plays scenes on a cluster, one at a time. It is safe for concurrent use.
type Player struct {
	cluster *cluster.Cluster
	record  *recording.Recorder
	playing chan playing // holds the current scene, which may be over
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

// Play stops the current scene and starts the named one. An empty name starts none.
func (p *Player) Play(name string) error {
	var scene Scene
	for _, s := range All() {
		if s.Name == name {
			scene = s
		}
	}
	if name != "" && scene.Name == "" {
		return fmt.Errorf("%w: %q", ErrNoScene, name)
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
		_ = p.play(ctx, scene) // play records the error for the page
	}()
	return nil
}

// play runs a scene and records how it ended.
func (p *Player) play(ctx context.Context, s Scene) error {
	asking, cancel := context.WithCancel(ctx)
	g := &guide{ctx: asking, cluster: p.cluster, record: p.record, called: map[string]string{}}
	p.record.Add(recording.SceneState{Name: s.Name})
	err := g.run(s)
	cancel()
	g.asking.Wait()
	if ctx.Err() != nil {
		return err
	}
	g.said.Over = true
	if err != nil {
		g.show("The cluster did something else than this scene is about. Was something changed meanwhile? Start it again.")
		return err
	}
	g.record.Add(g.said)
	return nil
}

// Close stops the current scene and waits for it.
func (p *Player) Close() {
	old := <-p.playing
	old.cancel()
	<-old.over
	p.playing <- old
}
