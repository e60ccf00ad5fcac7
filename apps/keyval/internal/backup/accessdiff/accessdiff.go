// Package accessdiff compares who has access to a cluster. Every command that brings in state from
// elsewhere uses it to name the users and roles that this affects.
package accessdiff

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/forkbikash/keyval/client"
)

// The values of [Change.Change].
const (
	Gains = "gains"
	Loses = "loses"
	Keeps = "keeps" // although the source does not grant it
	Lacks = "lacks" // although the source grants it
)

// A Subject is a user or a role.
type Subject struct {
	Kind string `json:"kind"`
	Name string `json:"name"`
}

// User returns the subject for a user.
func User(name string) Subject { return Subject{"user", name} }

// Role returns the subject for a role.
func Role(name string) Subject { return Subject{"role", name} }

func (s Subject) String() string { return s.Kind + " " + quoted(s.Name) }

// A Change is what a subject gains, loses, keeps or lacks.
type Change struct {
	Subject
	Change string   `json:"change"`
	What   []string `json:"what"`
}

func (c Change) String() string {
	verb := c.Change
	if verb == Lacks {
		verb = "does not get"
	}
	return fmt.Sprintf("%v %s: %s", c.Subject, verb, strings.Join(c.What, ", "))
}

// Compare returns how access changes from before to after, and how the result differs from source, the
// state that is brought in. Users come first, and each includes the permissions of its roles. It ignores
// expired tokens.
func Compare(before, after, source client.AccessRules) []Change {
	was, is, offered := grantsOf(before), grantsOf(after), grantsOf(source)
	all := maps.Clone(was)
	maps.Copy(all, is)
	maps.Copy(all, offered)
	order := func(a, b Subject) int { return cmp.Or(cmp.Compare(b.Kind, a.Kind), cmp.Compare(a.Name, b.Name)) }
	changes := []Change{}
	for _, s := range slices.SortedFunc(maps.Keys(all), order) {
		add := func(change string, what []grant) {
			if len(what) > 0 {
				changes = append(changes, Change{s, change, describe(what, change)})
			}
		}
		gained := without(is[s], was[s])
		add(Gains, gained)
		add(Loses, without(was[s], is[s]))
		add(Keeps, without(is[s], gained, offered[s]))
		add(Lacks, without(offered[s], is[s], was[s]))
	}
	return changes
}

// Kept returns the access of each user, for a state that there is nothing to compare with.
func Kept(r client.AccessRules) []Change {
	return slices.DeleteFunc(Compare(r, r, client.AccessRules{}), func(c Change) bool { return c.Subject == Role(c.Name) })
}

// Differing returns the subjects that differ in anything but their tokens.
func Differing(a, b client.AccessRules) (subjects []Subject) {
	a.Tokens, b.Tokens = nil, nil
	for _, c := range Compare(a, b, b) {
		subjects = append(subjects, c.Subject)
	}
	return slices.Compact(subjects)
}

// CheckAnnounced returns an error if changes has a gain that was not announced.
func CheckAnnounced(announced, changes []Change) error {
	known := map[string]bool{}
	for _, c := range announced {
		known[c.String()] = true
	}
	for _, c := range changes {
		if c.Change == Gains && !known[c.String()] {
			return fmt.Errorf("the access of %v has changed since it was compared: run the command again", c.Subject)
		}
	}
	return nil
}

// without returns the distinct grants that are in none of the others.
func without(grants []grant, others ...[]grant) (rest []grant) {
	seen := map[grant]bool{}
	for _, g := range slices.Concat(others...) {
		seen[g] = true
	}
	for _, g := range grants {
		if !seen[g] {
			seen[g], rest = true, append(rest, g)
		}
	}
	return rest
}

func describe(grants []grant, change string) (what []string) {
	logins := 0
	for _, g := range grants {
		switch {
		case g.text == login:
			logins++
		case g.text != password:
			what = append(what, g.text)
		case change == Gains || change == Lacks:
			what = append(what, "the source's password")
		case g.id == "":
			what = append(what, "its present password (which an older release cannot compare)")
		default:
			what = append(what, "its present password")
		}
	}
	switch logins {
	case 0:
		return what
	case 1:
		return append(what, "1 login")
	}
	return append(what, fmt.Sprint(logins, " logins"))
}
