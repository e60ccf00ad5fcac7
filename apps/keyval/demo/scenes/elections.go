package scenes

import (
	"github.com/forkbikash/keyval/apps/keyval/demo/recording"
)

func election() Scene {
	return Scene{
		Name: "election", Title: "An election", About: "How nodes agree on a leader, and on the next one",
		nodes: 3,
		steps: []step{
			call("a", another), call("b", another), call("c", another),
			kill("a", "b", "c"),
			say("Three nodes, all switched off. When they start, all of them follow. The ring around each is its patience: how long it waits for word from a leader, and a random time more."),
			start("a", "b", "c"),
			call("first", candidate),
			say("{first} has waited long enough. It asks whether the others would vote for it. Then it begins a new term, votes for itself and asks for their votes."),
			call("leader", leads),
			say("{leader} leads: it has two votes of three, a majority. A node votes once in a term, so no other node can have a majority in this one. There is never a second leader of the same term."),
			say("The small dots are its heartbeats. Each fills the ring of a follower again. Now we stop {leader}, as a power cut would."),
			kill("leader"),
			call("next", leads),
			say("Silence, and the patience of the others ran out. {next} leads now, in a higher term: two votes of three nodes are a majority still."),
			start("leader"),
			until(follows("leader", "next")),
			say("{leader} is back. It hears of the higher term, and follows {next}. The newest term always wins."),
		},
	}
}

func minority() Scene {
	return Scene{
		Name: "minority", Title: "A minority must not write", About: "Why two nodes of five do not say “written”",
		nodes: 5,
		steps: []step{
			call("leader", leads), call("friend", another),
			write("leader", "color", "green"),
			say("Five nodes, and {leader} leads. The key color is green on all of them. Now the network breaks: {leader} and {friend} reach each other, but none of the other three."),
			cutOff("leader", "friend"),
			ask("leader", "color=red"),
			until(has("friend", "color = red")),
			say("A client has asked {leader} to write red. The entry is in the logs of {leader} and {friend}, two nodes of five. That is no majority: it stays dashed, not committed, and {leader} does not answer “written”."),
			call("next", leadsAfter("leader")),
			say("The other three hear from no leader. They are a majority, so they can elect one: {next}. They know nothing of red."),
			write("next", "color", "blue"),
			say("Another client writes blue at {next}. Three nodes of five have it: committed, and the client hears “written”. Had {leader} said that of red, two clients would now hold opposite promises."),
			mend,
			until(allShow("color", "blue")),
			until(hasNot("leader", "color = red")),
			say("The network is whole again. {leader} and {friend} drop red and take blue. Nobody was lied to, because any two majorities share a node, and a minority keeps silent. That is why it must not answer writes."),
		},
	}
}

func twoLosses() Scene {
	return Scene{
		Name: "two-losses", Title: "Five nodes survive two losses", About: "And why not three",
		nodes: 5,
		steps: []step{
			call("leader", leads), call("second", another), call("third", another),
			write("leader", "color", "green"),
			say("A majority of five is three. So two nodes may be lost, whichever they are: we stop {leader}, which leads, and {second}."),
			kill("leader", "second"),
			call("next", leads),
			write("next", "color", "blue"),
			say("Three are left, and that is enough. They have elected {next}, and have written blue. Any three nodes include one that has all that was ever committed, and only such a node gets their votes."),
			func(g *guide) error {
				if g.called["third"] == g.called["next"] { // {next} must stay up to see it
					g.called["third"] = ""
					g.called["third"] = another(g, picture(g))
				}
				return nil
			},
			say("Now the third loss: {third} stops."),
			kill("third"),
			ask("next", "color=red"),
			until(func(_ *guide, p *recording.Picture) bool {
				last := p.Requests[len(p.Requests)-1]
				return last.State == "refused" || last.State == "unknown"
			}),
			say("Two of five are no majority. They elect nobody and write nothing. They cannot know whether the other three are dead, or alive behind a broken link and writing something else."),
			start("third"),
			call("last", leads),
			write("last", "color", "white"),
			say("{third} is back with all that its disk has, and the three write again. More nodes survive more losses: three survive one, five two, seven three."),
		},
	}
}

func splitVote() Scene {
	return Scene{
		Name: "split-vote", Title: "A split vote", About: "When two nodes ask for votes at the same time",
		nodes: 3,
		steps: []step{
			call("leader", leads), call("one", another), call("two", another),
			say("{leader} leads. When it stops, {one} and {two} both wait a random time, and mostly one is clearly first. Here we slow down requests for votes, so that both ask before they hear of each other."),
			delayVotes(true),
			kill("leader"),
			until(isSplit),
			delayVotes(false),
			say("Now {one} and {two} stand in the same term, and each has voted for itself. Nobody votes twice in a term, so both are refused: one vote of three each, no majority, no leader."),
			call("next", leads),
			say("That term ended without a leader, which harms nobody. After another random time {next} was first, in a higher term, and got both votes."),
			say("So patience must be far longer than a message travels. Then split votes are rare, and over soon."),
			start("leader"),
			until(follows("leader", "next")),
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
	one, two := node(p, g.called["one"]), node(p, g.called["two"])
	return one.Term == two.Term && one.Vote == one.ID && two.Vote == two.ID && one.Role == "candidate" && two.Role == "candidate"
}
