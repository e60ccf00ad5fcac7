package interchange

// This file has the rules that nested JSON and YAML share.

import (
	"maps"
	"slices"
	"strconv"
	"strings"
)

const (
	maxDepth = 64 // levels of nesting
	// maxPath limits the path of an object. Each of its keys repeats it, so a small file could fill the memory.
	maxPath = 4 << 10

	// storeWhole is the remedy for a file that cannot be divided into keys.
	storeWhole = "store the file as one value with keyval put KEY -file FILE"
)

// emptyObject returns the value of an object without fields. Programs that read lists by index take an
// empty value for it: Traefik would take {} in "tls: {}" for false.
func emptyObject(index bool) []byte {
	if index {
		return []byte{}
	}
	return []byte("{}")
}

// A path is the position of a value in a nested document. The zero value is the document itself.
type path struct {
	key   string // the names that lead to the value, joined with slashes
	depth int
}

// child returns the path of a field, which is on the given line.
func (p path) child(name string, line int) (path, error) {
	if len(p.key) > maxPath {
		return p, refusef(line, "the path %s is longer than %dKiB: shorten its names, or %s", shortened(p.key), maxPath>>10, storeWhole)
	}
	if p.depth > 0 {
		name = p.key + "/" + name
	}
	return path{name, p.depth + 1}, checkDepth(p.depth+1, line)
}

func checkDepth(depth, line int) error {
	if depth > maxDepth {
		return refusef(line, "more than %d levels of nesting: %s", maxDepth, storeWhole)
	}
	return nil
}

// Lists are the paths of the lists that a file stores by index. Each replaces the stored list.
type Lists struct {
	certain map[string]bool // false for a null, which may stand for an object with numbers as names
}

func (l *Lists) add(path string, certain bool) {
	if l.certain == nil {
		l.certain = map[string]bool{}
	}
	l.certain[path] = certain
}

// Paths returns the paths in order.
func (l Lists) Paths() []string { return slices.Sorted(maps.Keys(l.certain)) }

// Elements returns those of the stored keys that belong to a numbered element of one of the lists.
// The keys must be sorted, and begin with prefix.
func (l Lists) Elements(prefix string, stored []string) (elements []string) {
	begun := map[string]bool{} // the paths that have an element 0
	for _, key := range stored {
		name := strings.TrimPrefix(key, prefix)
		for i := range len(name) {
			if name[i] != '/' {
				continue
			}
			certain, isList := l.certain[name[:i]]
			if !isList {
				continue
			}
			index, _, _ := strings.Cut(name[i+1:], "/")
			begun[name[:i]] = begun[name[:i]] || index == "0"
			if n, err := strconv.Atoi(index); err == nil && n >= 0 && strconv.Itoa(n) == index && (certain || begun[name[:i]]) {
				elements = append(elements, key)
				break
			}
		}
	}
	return elements
}
