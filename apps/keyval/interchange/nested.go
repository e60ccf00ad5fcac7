package interchange

// This file has the rules that nested JSON and YAML share.

const (
	maxDepth = 64       // levels of nesting
	maxPath  = 64 << 10 // the highest max_key_bytes

	// storeWhole is the remedy for a file that cannot be divided into keys.
	storeWhole = "store the file as one value with keyval put KEY -file FILE"
)

// A path is the position of a value in a nested document. The zero value is the document itself.
type path struct {
	key   string // the names that lead to the value, joined with slashes
	depth int
}

// child returns the path of a field, which is on the given line.
func (p path) child(name string, line int) (path, error) {
	if p.depth > 0 {
		name = p.key + "/" + name
	}
	if p.depth > 0 && len(name) > maxPath {
		return p, refusef(line, "the key %s is longer than any cluster can store", shortened(name))
	}
	return path{name, p.depth + 1}, checkDepth(p.depth+1, line)
}

func checkDepth(depth, line int) error {
	if depth > maxDepth {
		return refusef(line, "more than %d levels of nesting: %s", maxDepth, storeWhole)
	}
	return nil
}
