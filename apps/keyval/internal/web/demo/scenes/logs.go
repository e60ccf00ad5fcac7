package scenes

import (
	"slices"

	"github.com/forkbikash/keyval/apps/keyval/internal/web/demo/recording"
)

func overwritten() Scene {
	return Scene{
		Name: "overwritten", Title: "A deposed leader's entries", About: "How conflicting logs are repaired",
		nodes: 3,
		steps: []step{
			narrate("Three nodes start and elect a leader."),
			pick("old", leads),
			write("old", "city", "Oslo"),
			until(allShow("city", "Oslo")),
			prompt("{old} is the leader. The logs show the same committed entries on every node. Next, we isolate {old}, which will not notice right away."),
			cutOff("old"),
			startWrites("old", "city=Rome", "size=large"),
			until(has("old", "city = Rome")), until(has("old", "size = large")),
			hold("Clients still send writes to {old}. It appends two entries to its log, but they reach no other node. They stay uncommitted (dashed), so they may be lost."),
			pick("new", leadsAfter("old")),
			write("new", "city", "Lima"),
			prompt("The others have elected {new}. It has written Lima, and its entries use the same log indexes with a higher term. The logs now conflict, and only one version is on a majority. Next, we reconnect {old}."),
			heal,
			narrate("{old} is reachable again. {new} sends its entries, with the index and term of the preceding entry."),
			until(hasNot("old", "city = Rome")), until(allShow("city", "Lima")),
			narrate("{old} has replaced its conflicting entries with those of {new}. They were never committed or acknowledged. A committed entry is never overwritten."),
		},
	}
}

func catchUp() Scene {
	return Scene{
		Name: "catch-up", Title: "A follower catches up", About: "How a restarted node gets the writes that it missed",
		nodes: 3,
		steps: []step{
			narrate("Three nodes start and elect a leader."),
			pick("leader", leads), pick("away", another),
			write("leader", "fruit", "apple"),
			until(allShow("fruit", "apple")),
			prompt("{leader} is the leader, and all logs are identical. Next, we stop {away} and write three more times."),
			kill("away"),
			write("leader", "fruit", "pear"), write("leader", "city", "Lima"), write("leader", "size", "small"),
			prompt("Two of three nodes have the new entries, so they are committed and acknowledged. They are missing from the log of {away}. Next, we restart it."),
			start("away"),
			narrate("{away} is back. {leader} looks for the last entry on which their logs agree."),
			until(has("away", "size = small")),
			hold("{leader} has sent {away} all the entries that it missed."),
			until(allShow("size", "small")),
			narrate("{away} has applied them. Every node applies the same entries in the same order, so they all end up with the same keys."),
		},
	}
}

func snapshot() Scene {
	many := slices.Repeat([]string{"city=Rome", "city=Lima", "city=Oslo"}, 10)
	return Scene{
		Name: "snapshot", Title: "A snapshot", About: "Why a log does not grow forever",
		nodes: 3,
		steps: []step{
			narrate("Three nodes start and elect a leader."),
			pick("leader", leads), pick("away", another),
			prompt("A log that only grows would eventually fill the disk. Next, we stop {away} and write many times."),
			kill("away"),
			narrate("{away} has stopped, and clients write to {leader}."),
			// A snapshot leaves the log in place for a follower that has not confirmed its entries yet.
			repeatUntil(startWrites("leader", many...), func(g *guide, p *recording.Picture) bool {
				leader, away := logOf(p, g.names["leader"]), logOf(p, g.names["away"])
				return len(leader) > 0 && len(away) > 0 && leader[0].Index > away[len(away)-1].Index+1
			}),
			until(hasSnapshot("leader")),
			prompt("{leader} has taken a snapshot of its keys, and dropped all but the last few entries that it covers. The entries that {away} needs are gone from the log. Next, we restart {away}."),
			start("away"),
			narrate("{away} is back. {leader} cannot send the missing entries, so it will send the snapshot instead."),
			until(hasSnapshot("away")),
			narrate("{away} has replaced its state with the snapshot. It receives later entries from the log as usual."),
			until(func(g *guide, p *recording.Picture) bool {
				return node(p, g.names["away"]).Applied >= node(p, g.names["leader"]).Snapshot
			}),
		},
	}
}

func hasSnapshot(name string) func(*guide, *recording.Picture) bool {
	return func(g *guide, p *recording.Picture) bool { return node(p, g.names[name]).Snapshot > 0 }
}
