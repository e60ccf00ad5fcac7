package cmdline

import (
	"fmt"
	"slices"
	"strings"
)

// DidYouMean returns " (did you mean X?)" for the candidate that word most likely misspells, or ""
// if there is none.
func DidYouMean(word string, candidates []string) string {
	if c := closest(word, candidates); c != "" {
		return fmt.Sprintf(" (did you mean %s?)", c)
	}
	return ""
}

// closest returns the first of the candidates nearest to word, allowing one typo per three letters,
// or "".
func closest(word string, candidates []string) string {
	best, distance := "", max(1, len(word)/3)+1
	for _, c := range candidates {
		if d := editDistance(word, c); d < distance {
			best, distance = c, d
		}
	}
	return best
}

// editDistance counts the insertions, deletions, substitutions and adjacent transpositions that
// turn a into b.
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

// aliases maps command names from other programs to ours, most likely first. There can be several
// because command groups use different verbs.
var aliases = map[string][]string{
	"ls": {"list"}, "keys": {"list"}, "scan": {"list"}, "read": {"get"}, "cat": {"get"}, "show": {"get", "inspect", "list", "status"},
	"set": {"put"}, "write": {"put"}, "add": {"add", "put"},
	"create": {"add", "grant", "init", "put"}, "new": {"new", "add", "grant", "init"}, "make": {"add", "grant", "init"},
	"delete": {"delete", "del", "revoke"}, "del": {"del", "delete", "revoke"}, "rm": {"del", "delete", "revoke"}, "remove": {"del", "delete", "revoke"},
	"subscribe": {"watch"}, "dump": {"export"}, "save": {"backup"}, "load": {"import"},
	"start": {"serve"}, "run": {"serve"}, "server": {"serve"},
	"cluster": {"members"}, "member": {"members"}, "nodes": {"members"}, "health": {"status"}, "info": {"status"}, "config": {"settings"},
	"renew": {"keep", "rotate"}, "keep-alive": {"keep"}, "timetolive": {"list"}, "on": {"enable"}, "off": {"disable"}, "password": {"passwd"}, "check": {"verify"},
}

// IsAlias reports whether name is what other programs call one of keyval's commands.
func IsAlias(name string) bool { return aliases[name] != nil }

// SuggestCommand is like [DidYouMean], but also recognizes the names that other programs use.
func SuggestCommand(word string, commands []string) string {
	for _, name := range aliases[word] {
		if slices.Contains(commands, name) {
			return fmt.Sprintf(" (did you mean %s?)", name)
		}
	}
	return DidYouMean(word, commands)
}

const (
	// envPrefix is the prefix of all of keyval's environment variables.
	envPrefix = "KEYVAL_"

	// DirVariable sets the data directory, which has no flag.
	DirVariable = envPrefix + "DIR"
	// EndpointsVariable sets the endpoints for commands that connect to a cluster.
	EndpointsVariable = envPrefix + "ENDPOINTS"
	// TokenVariable holds a token for those commands, which then use no saved login. It has no flag,
	// because other users can read a command's arguments.
	TokenVariable = envPrefix + "TOKEN"
)

// CheckVariables refuses a variable that is one edit from one whose absence does harm: a node would start
// without security, or a command would act on another cluster. Other unknown variables may come from
// Kubernetes, or be meant for a newer release.
func (p Process) CheckVariables() error {
	for _, variable := range p.Environ() {
		name, _, _ := strings.Cut(variable, "=")
		for _, meant := range []string{envPrefix + "SECURE", EndpointsVariable} {
			if extra := len(name) - len(meant); -1 <= extra && extra <= 1 && editDistance(name, meant) == 1 {
				return Usagef("unknown environment variable %s (did you mean %s?): rename or unset it", name, meant)
			}
		}
	}
	return nil
}

// MisspelledVariables maps each environment variable that looks like a misspelling of one that the
// program reads to the correct name.
func (p Process) MisspelledVariables() map[string]string { return misspelt(p.Environ(), p.Variables) }

// misspelt maps each variable in environ (NAME=VALUE) that looks like a misspelling of one in known
// to the correct name. It ignores other KEYVAL_ variables, such as those that Kubernetes sets for a
// service called keyval.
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
		// Compare without the prefix, whose length would otherwise allow more typos in the rest.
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
