package scenes

import (
	"slices"

	"github.com/forkbikash/keyval/apps/keyval/internal/web/demo/cluster"
	"github.com/forkbikash/keyval/apps/keyval/internal/web/demo/recording"
)

func election() Scene {
	return Scene{
		Name: "election", Title: "An election", About: "How nodes elect a leader, and replace it",
		nodes: 3,
		steps: []step{
			pick("a", another), pick("b", another), pick("c", another),
			kill("a", "b", "c"),
			prompt("Here are three nodes, all stopped. Next, we start them."),
			start("a", "b", "c"),
			narrate("Every node starts as a follower. Its ring is its election timeout: how long it waits to hear from a leader, plus a random delay."),
			pick("first", candidate),
			hold("{first} has timed out and is now a candidate. It first asks whether the others would vote for it. Then it starts a new term, votes for itself and requests their votes."),
			pick("leader", leads),
			prompt("{leader} is the leader: it has at least two of three votes, a majority. A node votes only once per term, so a term never has two leaders."),
			prompt("The small dots are heartbeats. Each one resets a follower's election timeout. Next, we stop {leader}, as a power failure would."),
			kill("leader"),
			narrate("{leader} has stopped. Without heartbeats, the followers' timeouts run out. This is plain Raft; the last scene shows how keyval avoids the wait."),
			pick("next", leads),
			prompt("{next} is the new leader, in a higher term. Two of three votes are still a majority. Next, we restart {leader}."),
			start("leader"),
			until(follows("leader", "next")),
			narrate("{leader} is back. It has learned of the higher term and follows {next}. The highest term always wins."),
		},
	}
}

func earlyElection() Scene {
	return Scene{
		Name: "early-election", Title: "Failover without a timeout", About: "How keyval replaces a crashed leader sooner than plain Raft",
		nodes: 3, early: true,
		steps: []step{
			narrate("Three nodes start and elect a leader."),
			pick("leader", leads),
			write("leader", "city", "Oslo"),
			until(allShow("city", "Oslo")),
			func(g *guide) error { return g.sleep(g.electionTimeout()) }, // a cluster's first heartbeats grant a leader lease
			prompt("In the other scenes, followers wait for their election timeouts, as in plain Raft. By default, keyval does not. Next, we crash the leader, {leader}. Watch the rings."),
			until(ringsAreFull),
			kill("leader"),
			narrate("The connections from {leader} have ended, and it refuses new ones. A faulty link could look the same, so each follower asks the other."),
			pick("first", earlyCandidate),
			hold("A majority cannot reach {leader}, so {first} is a candidate before its timeout has run out. The follower with the newest log goes first, or else the one with the lowest id."),
			pick("next", leads),
			prompt("{next} has won an ordinary Raft election, which only began sooner. Next, we restart {leader}."),
			start("leader"),
			until(follows("leader", "next")),
			narrate("{leader} is back and follows {next}. If the followers had not agreed, their timeouts would have applied as usual."),
		},
	}
}

// ringsAreFull reports whether all followers have just heard from the leader. With the demo's latency, an
// early election may otherwise not beat their timeouts.
func ringsAreFull(g *guide, p *recording.Picture) bool {
	return !slices.ContainsFunc(p.Nodes, func(n recording.Node) bool {
		return n.Role == "follower" && g.record.Now()-n.Heard > p.Setup.Latency
	})
}

// earlyCandidate selects a candidate whose election timeout has not run out.
func earlyCandidate(g *guide, p *recording.Picture) string {
	if id := candidate(g, p); id != "" && g.record.Now()-node(p, id).Heard < p.Setup.Patience {
		return id
	}
	return ""
}

func minority() Scene {
	return Scene{
		Name: "minority", Title: "A minority must not write", About: "Why two of five nodes cannot acknowledge a write",
		nodes: 5,
		steps: []step{
			narrate("Five nodes start and elect a leader."),
			pick("leader", leads), pick("friend", another),
			write("leader", "city", "Oslo"),
			until(allShow("city", "Oslo")),
			prompt("{leader} is the leader, and the key “city” is Oslo on all nodes. Next, we partition the network: {leader} and {friend} will reach each other, but not the other three."),
			cutOff("leader", "friend"),
			startWrites("leader", "city=Rome"),
			until(has("friend", "city = Rome")),
			hold("A client has asked {leader} to write Rome. Only {leader} and {friend} have the entry, and two of five is not a majority. The entry stays uncommitted (dashed), and {leader} does not acknowledge the write."),
			pick("next", leadsAfter("leader")),
			prompt("The other three nodes are a majority, so they have elected {next}. They never received that entry. Next, another client writes Lima to {next}."),
			write("next", "city", "Lima"),
			prompt("Three of five nodes have Lima, so it is committed and acknowledged. If {leader} had acknowledged Rome, the two clients would now hold conflicting promises. Next, we heal the partition."),
			heal,
			narrate("The partition is healed. {next} reconnects to {leader} and {friend}."),
			until(allShow("city", "Lima")),
			until(hasNot("leader", "city = Rome")),
			narrate("{leader} and {friend} have replaced Rome with Lima. No acknowledged write was lost, because only a majority acknowledges writes, and any two majorities share a node."),
		},
	}
}

func twoLosses() Scene {
	return Scene{
		Name: "two-losses", Title: "Five nodes survive two failures", About: "And why they cannot survive three",
		nodes: 5,
		steps: []step{
			narrate("Five nodes start and elect a leader."),
			pick("leader", leads), pick("second", another),
			write("leader", "city", "Oslo"),
			prompt("A majority of five is three, so any two nodes can fail. Next, we stop the leader, {leader}, and {second}."),
			kill("leader", "second"),
			narrate("{leader} and {second} have stopped. The other three wait for their election timeouts."),
			pick("next", leads), pick("third", another),
			write("next", "city", "Lima"),
			prompt("Three nodes are enough: they have elected {next} and written Lima. Any three nodes include one that has every committed entry, and only such a node can win an election. Next, we also stop {third}."),
			kill("third"),
			startWrites("next", "city=Rome"),
			narrate("{third} has stopped, and a client asks {next} to write Rome."),
			until(lastRequestFailed),
			prompt("Two of five is not a majority, so the remaining nodes can neither commit writes nor elect a leader. They cannot tell whether the other three are down, or partitioned and writing something else. Next, we restart {third}."),
			start("third"),
			narrate("{third} is back, with the log on its disk. Three nodes can hold an election again."),
			pick("last", leads),
			write("last", "city", "Cairo"),
			narrate("{last} is the leader, and writes succeed again. Three nodes tolerate one failure, five tolerate two, and seven tolerate three."),
		},
	}
}

func lastRequestFailed(_ *guide, p *recording.Picture) bool {
	last := p.Requests[len(p.Requests)-1]
	return last.State == cluster.Refused || last.State == cluster.Unknown
}

func splitVote() Scene {
	return Scene{
		Name: "split-vote", Title: "A split vote", About: "When two nodes request votes at the same time",
		nodes: 3,
		steps: []step{
			narrate("Three nodes start and elect a leader."),
			pick("leader", leads), pick("one", another), pick("two", another),
			write("leader", "city", "Oslo"),
			until(allShow("city", "Oslo")), // a node with a shorter log would get no pre-vote
			prompt("{leader} is the leader. If it stops, {one} and {two} each wait for a random time, and usually one of them is clearly first. Next, we stop {leader} and delay vote requests, so that both become candidates."),
			delayVotes(true),
			kill("leader"),
			narrate("{leader} has stopped. {one} and {two} wait for their election timeouts."),
			until(isSplit),
			delayVotes(false),
			hold("{one} and {two} are candidates in the same term, and each has voted for itself. A node votes only once per term, so neither can get a majority."),
			pick("next", leads),
			prompt("That term ended without a leader, which is harmless. After another random delay, {next} started a higher term and got both votes. Next, we restart {leader}."),
			start("leader"),
			until(follows("leader", "next")),
			narrate("{leader} is back and follows {next}. Split votes are rare and brief as long as the election timeout is much longer than the network latency."),
		},
	}
}

func delayVotes(late bool) step {
	return func(g *guide) error {
		g.cluster.DelayVotes(late)
		return nil
	}
}

// isSplit reports whether two nodes have voted for themselves in the same term.
func isSplit(g *guide, p *recording.Picture) bool {
	one, two := node(p, g.names["one"]), node(p, g.names["two"])
	return one.Term == two.Term && one.Vote == one.ID && two.Vote == two.ID && one.Role == "candidate" && two.Role == "candidate"
}
