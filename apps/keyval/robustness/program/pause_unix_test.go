//go:build unix && long

package program_test

import (
	"errors"
	"fmt"
	"net/http"
	"sync"
	"syscall"
	"testing"
)

// A leader that was paused for longer than its lease still believes that it is the leader when it
// resumes. It finds new requests waiting, and responses from followers that are as old as its state. It
// must serve no stale data.
func TestPausedLeaderServesNoStaleData(t *testing.T) {
	t.Parallel()
	const readers = 16
	c := startCluster(t, "", 3, fast...)
	c.nodes[0].put("user1", "batman")
	for round := range 3 {
		old := c.leader()
		old.Signal(t, syscall.SIGSTOP)
		awaitOtherLeader(t, old, others(c.nodes, old))
		value := fmt.Sprint("robin", round)
		others(c.nodes, old)[0].put("user1", value)

		var reading, sent sync.WaitGroup
		for i := range readers {
			level := []string{"leader", "linearizable"}[i%2]
			sent.Add(1)
			reading.Go(func() {
				sent.Done()
				a, err := old.do(http.MethodGet, "/key/user1?consistency="+level, "")
				switch {
				case err != nil:
					t.Errorf("a %s read: %v", level, err)
				case a.status == http.StatusOK && a.body != object("user1", value)+"\n":
					t.Errorf("a %s read of the leader that was stopped: %v, want %s", level, a, value)
				case a.status != http.StatusOK && a.status != http.StatusServiceUnavailable:
					t.Errorf("a %s read: %v", level, a)
				}
			})
		}
		sent.Wait()
		old.Signal(t, syscall.SIGCONT)
		reading.Wait()
		await(t, "linearizable reads at "+old.ID, func() error {
			a, err := old.do(http.MethodGet, "/key/user1?consistency=linearizable", "")
			if err == nil && a.status == http.StatusOK && a.body != object("user1", value)+"\n" {
				t.Errorf("it reads %v, want %s", a, value)
			}
			return errors.Join(err, a.is(http.StatusOK, ""))
		})
	}
}

// awaitOtherLeader waits until the nodes agree that one of them is the leader.
func awaitOtherLeader(t *testing.T, old *node, nodes []*node) {
	t.Helper()
	await(t, "another leader than "+old.ID, func() error {
		leaders := map[string]bool{}
		for _, n := range nodes {
			s, err := n.status()
			if err != nil {
				return err
			}
			if s.Leader == nil || s.Leader.ID == old.ID {
				return errors.New(n.ID + " knows no other")
			}
			leaders[s.Leader.ID] = true
		}
		if len(leaders) != 1 {
			return fmt.Errorf("they know %v", leaders)
		}
		return nil
	})
}
