//go:build long

package node

import "testing"

// A leader gives way only if its entries reach no quorum, and only to a member whose entries would.
func TestLeaderOnBadLinks(t *testing.T) {
	all := func(string, string) bool { return true }
	for _, c := range []linkCase{
		{"dropped from the leader", 3, dropLarge(func(from, _ string) bool { return from == "n0" }), "n1 n2"},
		{"dropped from all but one", 3, dropLarge(func(from, _ string) bool { return from != "n2" }), "n2"},
		{"dropped between two sites", 5, dropLarge(func(from, to string) bool { return (from <= "n1") != (to <= "n1") }), "n2 n3 n4"},
		{"dropped to three of five", 5, dropLarge(func(from, to string) bool { return from == "n0" && to != "n1" }), "n1"},
		{"dropped to a minority", 3, dropLarge(func(_, to string) bool { return to == "n1" }), ""},
		{"dropped everywhere", 3, dropLarge(all), ""},
		{"dropped except in pairs", 5, dropLarge(func(from, to string) bool { return ofLeader(from, to) || (from <= "n2") != (to <= "n2") }), ""},
		{"thin at the leader", 3, thin(4<<10, ofLeader), ""},
		{"thin everywhere", 3, thin(4<<10, all), ""},
	} {
		t.Run(c.name, c.run)
	}
}
