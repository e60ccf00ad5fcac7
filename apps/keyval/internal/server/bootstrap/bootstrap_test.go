package bootstrap

import (
	"slices"
	"strings"
	"testing"
	"time"
)

// names returns the names of n machines, in a different order from their IDs.
func names(n int) []string { return []string{"c", "a", "e", "b", "d", "g", "f"}[:n] }

// stories is the number of runs of each kind. Run thousands after changing how nodes promise: some
// bugs need that many to show.
const stories = 60

// trouble starts and kills machines at random, and empties disks where that is
// allowed. It reports whether there was never more than one cluster.
func (w *world) trouble(mayWipe func(*machine) bool) bool {
	for range 60 {
		w.delay(150 * time.Millisecond)
		m := w.machines[w.below(len(w.machines))]
		switch {
		case w.below(100) < 60:
			m.start()
		default:
			m.kill()
			if w.below(100) < 40 && mayWipe(m) {
				m.wipe()
			}
		}
		if !w.atMostOne() {
			return false
		}
	}
	w.mu.Lock()
	w.calm = true
	w.mu.Unlock()
	return true
}

// Exactly one cluster forms, in whatever order nodes start, die, restart and lose their disks, and
// whatever messages are lost.
func TestOneClusterInAnyOrder(t *testing.T) {
	for seed := range uint64(stories) {
		play(t, seed, func(w *world) {
			size := 1 + w.below(5)
			all := names(size + w.below(2)) // possibly one more node than expected
			for _, name := range all {
				join := slices.Clone(all[:size])
				if w.below(2) == 0 { // itself included or not
					join = slices.DeleteFunc(join, func(other string) bool { return other == name })
				}
				w.add(name, size, join...)
			}
			if w.trouble(w.canLose) {
				w.startAll()
				w.awaitOne()
			}
		})
		if t.Failed() {
			return
		}
	}
}

// canLose reports whether the cluster has a majority without m's disk. If not, no node can be
// admitted any more, whatever this package does.
func (w *world) canLose(m *machine) bool {
	for _, members := range w.clusters() {
		if slices.Contains(members, m) && len(members) == 2 {
			return false
		}
	}
	return true
}

// The nodes wait for one that is minutes late, and an unexpected node joins.
func TestLateNodes(t *testing.T) {
	play(t, 0, func(w *world) {
		w.calm = true
		for _, name := range names(4) {
			w.add(name, 3, names(3)...)
		}
		late := w.at("a")
		for _, m := range w.machines {
			if m != late {
				m.start()
			}
		}
		time.Sleep(10 * time.Minute)
		if got := w.waiting(); len(got) != 3 || !strings.Contains(got[0], "waiting for the node at a: connection refused") {
			t.Errorf("got %q, want that all wait for node a", got)
		}
		late.start()
		w.awaitOne()
		if len(w.clusters()) != 1 {
			t.Error("there is no cluster")
		}
	})
}

// A name may resolve to more nodes than expected, or to only some of them.
func TestOneClusterWhileNamesChange(t *testing.T) {
	for seed := range uint64(stories) {
		play(t, seed, func(w *world) {
			size := 2 + w.below(3)
			all := names(2*size - 1)
			for _, name := range all {
				w.add(name, size, all...)
			}
			changing := make(chan struct{})
			stop := make(chan struct{})
			go func() {
				defer close(changing)
				for {
					select {
					case <-stop:
						return
					case <-time.After(70 * time.Millisecond):
					}
					w.mu.Lock()
					m := w.machines[w.random.IntN(len(all))]
					m.join = slices.Clone(all)
					w.random.Shuffle(len(all), func(i, j int) { m.join[i], m.join[j] = m.join[j], m.join[i] })
					m.join = m.join[:size-1+w.random.IntN(len(all)-size+2)]
					w.mu.Unlock()
				}
			}()
			quiet := w.trouble(func(*machine) bool { return false })
			close(stop)
			<-changing
			for _, m := range w.machines {
				w.mu.Lock()
				m.join = all
				w.mu.Unlock()
			}
			if quiet {
				w.startAll()
				w.awaitOne()
			}
		})
		if t.Failed() {
			return
		}
	}
}

// Nodes that cannot form a cluster report why, and form one once that is fixed.
func TestReportsWhyNoClusterForms(t *testing.T) {
	for name, c := range map[string]struct {
		spoil func(w *world)
		want  string
	}{
		"another number":   {func(w *world) { w.at("b").expect = 2 }, "node b has -bootstrap-expect=2 and this one 3"},
		"another token":    {func(w *world) { w.at("a").token, w.at("b").token = "x", "y" }, `node b is configured for another cluster: its token is "y" and this node's is "x"`},
		"the same id":      {func(w *world) { w.at("b").id = "c" }, "two nodes have the id c"},
		"too few at -join": {func(w *world) { w.at("a").join = []string{"b"} }, "-join leads to 2 nodes"},
		"another set":      {func(w *world) { w.at("b").join = []string{"b", "c"} }, "waiting for node b to agree"},
	} {
		t.Run(name, func(t *testing.T) {
			play(t, 0, func(w *world) {
				w.calm = true
				for _, name := range []string{"a", "b", "c"} {
					w.add(name, 3, "a", "b", "c")
				}
				c.spoil(w)
				w.startAll()
				time.Sleep(10 * time.Minute)
				if got := w.waiting(); len(got) != 3 || !strings.Contains(got[0], c.want) {
					t.Errorf("got %q, want that node a says %q", got, c.want)
				}
				for _, m := range w.machines {
					if m.id != m.name || m.expect != 3 || m.token != "" || len(m.join) != 3 {
						m.kill()
						m.id, m.expect, m.token, m.join = m.name, 3, "", []string{"a", "b", "c"}
						m.start()
					}
				}
				w.awaitOne()
			})
		})
	}
}
