package scenes

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/internal/web/demo/cluster"
	"github.com/forkbikash/keyval/apps/keyval/internal/web/demo/recording"
)

// Scene is a guided tour. It has the cluster to itself while it runs. Its texts refer to nodes
// by the names that the scene gave them, in braces.
type Scene struct {
	Name  string `json:"name"`
	Title string `json:"title"`
	About string `json:"about"`

	nodes int
	early bool // it has early elections; the other scenes show plain Raft
	steps []step
}

// All returns the scenes in the order in which they build on each other.
func All() []Scene {
	return []Scene{election(), splitVote(), minority(), overwritten(), catchUp(), snapshot(), twoLosses(), earlyElection()}
}

// guide runs one scene.
type guide struct {
	ctx     context.Context
	cluster *cluster.Cluster
	record  *recording.Recorder
	options Options
	gate    *atomic.Pointer[gate] // where the scene waits for the user, if it does
	names   map[string]string     // node ids by the names that the scene gave them
	state   recording.SceneState
	writes  sync.WaitGroup // writes running in the background
}

// gate is a point at which a scene waits for the user.
type gate struct {
	texts int           // how many texts the scene has shown
	open  chan struct{} // closed to continue
}

type step func(g *guide) error

const (
	readTimePerChar = 45 * time.Millisecond
	minReadTime     = 1200 * time.Millisecond
	pollInterval    = 20 * time.Millisecond
	maxTimeouts     = 40 // how many election timeouts a scene waits for a condition
)

var errTimeout = errors.New("the cluster did not reach the expected state")

// run plays a scene on a new cluster.
func (g *guide) run(s Scene) error {
	g.state = recording.SceneState{Name: s.Name}
	if err := g.cluster.Restart(cluster.Setup{Nodes: s.nodes, Scale: cmp.Or(g.options.Scale, g.cluster.Setup().Scale), NoEarlyElections: !s.early}); err != nil {
		return err
	}
	for i, do := range s.steps {
		if err := do(g); err != nil {
			return fmt.Errorf("scene %s, step %d: %w", s.Name, i+1, err)
		}
	}
	return nil
}

// show displays a text and highlights the nodes that it names. The flags Waiting, Hold and Over
// come from next.
func (g *guide) show(text string, next recording.SceneState) {
	for name, id := range g.names {
		if strings.Contains(text, "{"+name+"}") {
			text = strings.ReplaceAll(text, "{"+name+"}", id)
			next.Focus = append(next.Focus, id)
		}
	}
	slices.Sort(next.Focus)
	next.Name, next.Said = g.state.Name, append(slices.Clone(g.state.Said), text)
	g.state = next
	g.record.Add(next)
}

func (g *guide) sleep(d time.Duration) error {
	select {
	case <-time.After(d):
		return nil
	case <-g.ctx.Done():
		return g.ctx.Err()
	}
}

// electionTimeout is how long a follower waits for its leader.
func (g *guide) electionTimeout() time.Duration {
	return time.Duration(g.cluster.Setup().Scale * float64(time.Second))
}

// The nodes keep running while the user reads. So a scene waits only with prompt, when nothing
// more will happen before its next action. Waiting anywhere else would delay the next text.

// narrate shows a short text while the cluster works toward the next one.
func narrate(text string) step {
	return func(g *guide) error {
		g.show(text, recording.SceneState{})
		return nil
	}
}

// hold shows a text about a passing state. The scene goes on, but the page stops its playback.
func hold(text string) step {
	return func(g *guide) error {
		g.show(text, recording.SceneState{Hold: g.options.Manual})
		return nil
	}
}

// prompt shows a text and waits until the user has read it.
func prompt(text string) step {
	return func(g *guide) error {
		if !g.options.Manual {
			g.show(text, recording.SceneState{})
			return g.sleep(minReadTime + time.Duration(len(text))*readTimePerChar)
		}
		at := &gate{texts: len(g.state.Said) + 1, open: make(chan struct{})}
		g.gate.Store(at)
		g.show(text, recording.SceneState{Waiting: true})
		select {
		case <-at.open:
		case <-g.ctx.Done():
			g.gate.CompareAndSwap(at, nil)
			return g.ctx.Err()
		}
		g.state.Waiting = false
		g.record.Add(g.state)
		return nil
	}
}

// until waits for a condition on the picture.
func until(cond func(g *guide, p *recording.Picture) bool) step { return within(maxTimeouts, cond) }

// repeatUntil takes a step again and again, until a condition holds soon after it.
func repeatUntil(do step, cond func(g *guide, p *recording.Picture) bool) step {
	const timeouts = 4
	return func(g *guide) error {
		for range maxTimeouts / timeouts {
			if err := do(g); err != nil {
				return err
			}
			if err := within(timeouts, cond)(g); !errors.Is(err, errTimeout) {
				return err
			}
		}
		return errTimeout
	}
}

// within waits for a condition for a number of election timeouts.
func within(timeouts int, cond func(g *guide, p *recording.Picture) bool) step {
	return func(g *guide) error {
		for waited := time.Duration(0); waited < time.Duration(timeouts)*g.electionTimeout(); waited += pollInterval {
			holds := false
			g.record.View(func(p *recording.Picture) { holds = cond(g, p) })
			if holds {
				return nil
			}
			if err := g.sleep(pollInterval); err != nil {
				return err
			}
		}
		return errTimeout
	}
}

// pick names the node that who selects, as soon as there is one.
func pick(name string, who func(g *guide, p *recording.Picture) string) step {
	return until(func(g *guide, p *recording.Picture) bool {
		id := who(g, p)
		if id != "" {
			g.names[name] = id
		}
		return id != ""
	})
}

// kill and start act on named nodes.
func kill(names ...string) step {
	return each(names, func(g *guide, id string) error { return g.cluster.Kill(id) })
}

func start(names ...string) step {
	return each(names, func(g *guide, id string) error { return g.cluster.Start(id) })
}

func each(names []string, do func(g *guide, id string) error) step {
	return func(g *guide) error {
		for _, name := range names {
			if err := do(g, g.names[name]); err != nil {
				return err
			}
		}
		return nil
	}
}

// cutOff partitions the named nodes from the others.
func cutOff(names ...string) step {
	return func(g *guide) error {
		var ids []string
		for _, name := range names {
			ids = append(ids, g.names[name])
		}
		return g.cluster.CutOff(ids, true)
	}
}

func heal(g *guide) error { return g.cluster.Heal() }

// write writes a key through a node, and fails unless the write succeeds.
func write(name, key, value string) step {
	return func(g *guide) error {
		if r := g.cluster.Write(g.ctx, g.names[name], key, &value); r.State != cluster.Done {
			return fmt.Errorf("write %s at %s: %s: %s", key, name, r.State, r.Text)
		}
		return nil
	}
}

// startWrites starts a write through a node for each "key=value", without waiting for the responses.
func startWrites(name string, values ...string) step {
	return func(g *guide) error {
		for _, v := range values {
			key, value, _ := strings.Cut(v, "=")
			at := g.names[name]
			g.writes.Go(func() { g.cluster.Write(g.ctx, at, key, &value) })
		}
		return nil
	}
}

// another returns a running node that has no name yet.
func another(g *guide, p *recording.Picture) string {
	named := slices.Collect(maps.Values(g.names))
	for _, n := range p.Nodes {
		if n.Up && !slices.Contains(named, n.ID) {
			return n.ID
		}
	}
	return ""
}

func node(p *recording.Picture, id string) recording.Node {
	i := slices.IndexFunc(p.Nodes, func(n recording.Node) bool { return n.ID == id })
	if i < 0 {
		return recording.Node{}
	}
	return p.Nodes[i]
}

// leads returns the leader of the newest term, once a majority follows it.
func leads(_ *guide, p *recording.Picture) string {
	for _, n := range p.Nodes {
		newest := !slices.ContainsFunc(p.Nodes, func(o recording.Node) bool { return o.Up && o.Term > n.Term })
		followers := 0
		for _, o := range p.Nodes {
			if o.Up && o.Leader == n.ID && o.Term == n.Term {
				followers++
			}
		}
		if n.Up && n.Role == "leader" && newest && followers > len(p.Nodes)/2 {
			return n.ID
		}
	}
	return ""
}

// leadsAfter returns the leader once it is a node other than the named one.
func leadsAfter(name string) func(*guide, *recording.Picture) string {
	return func(g *guide, p *recording.Picture) string {
		if id := leads(g, p); id != g.names[name] {
			return id
		}
		return ""
	}
}

// candidate returns a node that is a candidate.
func candidate(_ *guide, p *recording.Picture) string {
	i := slices.IndexFunc(p.Nodes, func(n recording.Node) bool { return n.Up && n.Role == "candidate" })
	if i < 0 {
		return ""
	}
	return p.Nodes[i].ID
}

// follows reports whether a node follows another.
func follows(name, leader string) func(*guide, *recording.Picture) bool {
	return func(g *guide, p *recording.Picture) bool {
		n := node(p, g.names[name])
		return n.Role == "follower" && n.Leader == g.names[leader]
	}
}

func logOf(p *recording.Picture, id string) []recording.Entry {
	i := slices.IndexFunc(p.Logs, func(l recording.Log) bool { return l.Node == id })
	if i < 0 {
		return nil
	}
	return p.Logs[i].Entries
}

// has reports whether a node's log has an entry with that text.
func has(name, text string) func(*guide, *recording.Picture) bool {
	return func(g *guide, p *recording.Picture) bool {
		return slices.ContainsFunc(logOf(p, g.names[name]), func(e recording.Entry) bool { return e.Text == text })
	}
}

func hasNot(name, text string) func(*guide, *recording.Picture) bool {
	is := has(name, text)
	return func(g *guide, p *recording.Picture) bool { return !is(g, p) }
}

// allShow reports whether every node has applied this value for the key.
func allShow(key, value string) func(*guide, *recording.Picture) bool {
	return func(_ *guide, p *recording.Picture) bool {
		return !slices.ContainsFunc(p.Nodes, func(n recording.Node) bool {
			return !slices.Contains(n.Keys, recording.KeyValue{Key: key, Value: value})
		})
	}
}
