package cmdline

import (
	"fmt"
	"slices"
	"strings"
)

// DidYouMean is " (did you mean X?)" for the candidate that word most likely
// misspells, or nothing.
func DidYouMean(word string, candidates []string) string {
	if c := closest(word, candidates); c != "" {
		return fmt.Sprintf(" (did you mean %s?)", c)
	}
	return ""
}

// closest returns the candidate that is at most one slip in three letters away
// from word, the nearest and first of them, or "".
func closest(word string, candidates []string) string {
	best, distance := "", max(1, len(word)/3)+1
	for _, c := range candidates {
		if d := editDistance(word, c); d < distance {
			best, distance = c, d
		}
	}
	return best
}

// editDistance counts the insertions, deletions, replacements and swaps of
// neighbours between a and b.
func editDistance(a, b string) int {
	var before, above []int
	row := make([]int, len(b)+1)
	for j := range row {
		row[j] = j
	}
	for i := 1; i <= len(a); i++ {
		before, above, row = above, row, make([]int, len(b)+1)
		row[0] = i
		for j := 1; j <= len(b); j++ {
			replace := above[j-1]
			if a[i-1] != b[j-1] {
				replace++
			}
			row[j] = min(replace, above[j]+1, row[j-1]+1)
			if i > 1 && j > 1 && a[i-1] == b[j-2] && a[i-2] == b[j-1] {
				row[j] = min(row[j], before[j-2]+1)
			}
		}
	}
	return row[len(b)]
}

// elsewhere has the names of our commands by those that they have in other programs, the
// likeliest first. Those of a group differ from group to group.
var elsewhere = map[string][]string{
	"ls": {"list"}, "keys": {"list"}, "scan": {"list"}, "read": {"get"}, "cat": {"get"}, "show": {"get", "inspect", "list", "status"},
	"set": {"put"}, "write": {"put"}, "add": {"add", "put"},
	"create": {"add", "grant", "init", "put"}, "new": {"new", "add", "grant", "init"}, "make": {"add", "grant", "init"},
	"delete": {"delete", "del", "revoke"}, "del": {"del", "delete", "revoke"}, "rm": {"del", "delete", "revoke"}, "remove": {"del", "delete", "revoke"},
	"subscribe": {"watch"}, "dump": {"export"}, "save": {"backup"}, "load": {"import"},
	"start": {"serve"}, "run": {"serve"}, "server": {"serve"},
	"cluster": {"members"}, "member": {"members"}, "nodes": {"members"}, "health": {"status"}, "info": {"status"}, "config": {"settings"},
	"renew": {"keep", "rotate"}, "keep-alive": {"keep"}, "timetolive": {"list"}, "on": {"enable"}, "off": {"disable"}, "password": {"passwd"}, "check": {"verify"},
}

// IsElsewhere says whether another program has a command of this name, and keyval has it by another.
func IsElsewhere(name string) bool { return elsewhere[name] != nil }

// CommandMeant is like [DidYouMean], and also knows what commands are called elsewhere.
func CommandMeant(word string, commands []string) string {
	for _, name := range elsewhere[word] {
		if slices.Contains(commands, name) {
			return fmt.Sprintf(" (did you mean %s?)", name)
		}
	}
	return DidYouMean(word, commands)
}

const (
	// envPrefix is what every variable of the environment begins with.
	envPrefix = "KEYVAL_"

	// DirVariable stands for the data directory, which has no flag.
	DirVariable = envPrefix + "DIR"
	// EndpointsVariable is for the commands that talk to a cluster.
	EndpointsVariable = envPrefix + "ENDPOINTS"
)

// Misspelt returns the variables of the environment that look as if one was meant
// that the program reads, each with that one.
func (p Process) Misspelt() map[string]string { return misspelt(p.Environ(), p.Variables) }

// misspelt returns the variables of environ, NAME=VALUE, that look as if one of
// known was meant, each with that one. Others that begin with KEYVAL_ may be
// anyone's, such as those that Kubernetes makes for a service called keyval.
func misspelt(environ, known []string) map[string]string {
	found := make(map[string]string)
	isKnown := make(map[string]bool)
	for _, k := range known {
		isKnown[k] = true
	}
	for _, variable := range environ {
		name, _, _ := strings.Cut(variable, "=")
		if !strings.HasPrefix(name, envPrefix) || isKnown[name] {
			continue
		}
		// The prefix is right, so it must not pay for mistakes in the rest.
		if c := closest(strings.TrimPrefix(name, envPrefix), trimAll(known)); c != "" {
			found[name] = envPrefix + c
		}
	}
	return found
}

func trimAll(names []string) []string {
	rest := make([]string, len(names))
	for i, n := range names {
		rest[i] = strings.TrimPrefix(n, envPrefix)
	}
	return rest
}
