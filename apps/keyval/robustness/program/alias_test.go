//go:build long

package program_test

import (
	"fmt"
	"net"
	"net/http"
	"testing"
)

// A node that advertises another spelling of a member's address must be rejected. Otherwise a leader
// would depose itself with its own heartbeats, and a follower's disk would count twice.
func TestAliasOfAMemberIsRefused(t *testing.T) {
	t.Parallel()
	for name, pick := range map[string]func(c *cluster) *node{
		"the leader": (*cluster).leader,
		"a follower": (*cluster).follower,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := startCluster(t, "", 3)
			c.checkAliasIsRefused(pick(c))
		})
	}
	t.Run("the only member", func(t *testing.T) {
		t.Parallel()
		c := startCluster(t, "", 1)
		c.checkAliasIsRefused(c.nodes[0])
	})
}

// checkAliasIsRefused tries to join at aliases of member's address, with a node and with a bare
// request.
func (c *cluster) checkAliasIsRefused(member *node) {
	t := c.t
	t.Helper()
	members := c.running()
	before, term := c.members(members...), c.leader().mustStatus().Term
	w := startWriting("key", members...)
	aliases := aliasesOf(t, member.Raft)

	n := c.node()
	if err := n.launch(errorsOnly, "-raddr-adv", aliases[0], "-join", member.HTTP); err != nil {
		t.Fatal(err)
	}
	body := fmt.Sprintf(`{"id":"ghost","addr":%q}`, aliases[1])
	if err := member.ask(http.MethodPost, "/join", body).is(http.StatusUnprocessableEntity, "unreachable"); err != nil {
		t.Errorf("the ghost: %v", err)
	}
	n.expectRefused(t, n.ID, aliases[0], "-raddr-adv")

	w.awaitMore(t, 20)
	c.awaitKeys(w.stop(), members...)
	checkSameMembers(t, before, c.members(members...))
	if now := c.leader().mustStatus().Term; now != term {
		t.Errorf("the term is now %d and was %d: the leader was deposed", now, term)
	}
	// The node can join at its own address.
	n.start("-join", member.HTTP)
	c.members(c.nodes...)
}

// aliasesOf returns two other spellings of a loopback address.
func aliasesOf(t *testing.T, addr string) [2]string {
	t.Helper()
	host, port, err := net.SplitHostPort(addr)
	if err != nil {
		t.Fatal(err)
	}
	if host == "localhost" {
		return [2]string{"127.0.0.1:" + port, "[::ffff:127.0.0.1]:" + port}
	}
	ip := net.ParseIP(host).To4()
	return [2]string{
		fmt.Sprintf("[::ffff:%s]:%s", ip, port),
		fmt.Sprintf("[::ffff:%02x%02x:%x]:%s", ip[0], ip[1], int(ip[2])<<8|int(ip[3]), port),
	}
}
