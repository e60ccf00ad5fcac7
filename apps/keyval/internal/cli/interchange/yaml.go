package interchange

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"io"
	"slices"
	"sort"
	"strconv"

	"go.yaml.in/yaml/v3"

	"github.com/forkbikash/keyval/apps/keyval/internal/base/lazyregexp"
	"github.com/forkbikash/keyval/core/jsoncheck"
)

const (
	// maxYAML limits a file, because the parser needs many times its size in memory.
	maxYAML = 16 << 20
	// maxExpansion limits the bytes that aliases add, where each node counts for nodeBytes and its text.
	maxExpansion = 16 << 20
	nodeBytes    = 64
)

// readYAML reads a mapping. It uses the syntax tree, because decoding would turn 1.10 into 1.1.
func readYAML(in *input, index bool, n *notes, item func(Item, int) error) error {
	text, err := io.ReadAll(io.LimitReader(in, maxYAML+1))
	if err != nil {
		return err
	}
	if len(text) > maxYAML {
		return refusef(0, "a YAML file can have at most %dMiB: split it, or convert it to JSON", maxYAML>>20)
	}
	if err := checkNotJoined(string(text), 1); err != nil {
		return err
	}
	root, err := parseYAML(text)
	if err != nil && json.Valid(text) { // JSON is YAML, but the parser lacks its escapes \/ and \ud83d\udc4b
		return (&document{in: newJSONInput(bytes.NewReader(text)), asked: FormatJSON, format: FormatJSON, index: index, notes: n, item: item}).read()
	}
	if err != nil || root == nil {
		return err
	}
	if root.Kind != yaml.MappingNode {
		return refusef(root.Line, "expected NAME: VALUE at the top level: add a name, or %s", storeWhole)
	}
	check := yamlCheck{sizes: map[*yaml.Node]int{}}
	if _, err := check.measure(root); err != nil {
		return err
	}
	return yamlFlattener{index, n, item}.mapping(root, path{})
}

var (
	yamlError = lazyregexp.New(`^yaml: (?:line \d+: )?`)
	// yamlVersion matches a directive that the parser rejects, although it reads that version's syntax.
	yamlVersion = lazyregexp.New(`^((?:\s|#.*\n)*%YAML 1\.)2`)
)

// parseYAML returns the only document that is not empty, or nil if there is none.
func parseYAML(text []byte) (root *yaml.Node, _ error) {
	text = yamlVersion().ReplaceAll(text, []byte("${1}1"))
	decoder := yaml.NewDecoder(bytes.NewReader(text))
	for {
		var document yaml.Node
		err := decoder.Decode(&document)
		if errors.Is(err, io.EOF) {
			return root, nil
		}
		if err != nil {
			return nil, refusef(yamlErrorLine(text), "invalid YAML: %s: check the indentation and the quotes, or %s", yamlError().ReplaceAllString(err.Error(), ""), storeWhole)
		}
		switch n := document.Content[0]; {
		case n.Kind == yaml.ScalarNode && n.Tag == "!!null":
		case root != nil:
			return nil, refusef(document.Line, "a second YAML document begins: import each from its own file, or %s", storeWhole)
		default:
			root = n
		}
	}
}

// yamlErrorLine returns how many lines of an invalid text it takes to cause its error. The parser
// itself names no line, or one near the start of the enclosing block.
func yamlErrorLine(text []byte) int {
	errorUpTo := func(end int) string {
		// The parser treats the first line specially, so leave that empty.
		decoder := yaml.NewDecoder(bytes.NewReader(slices.Concat([]byte("\n"), text[:end])))
		for {
			if err := decoder.Decode(new(yaml.Node)); err != nil {
				return err.Error()
			}
		}
	}
	var ends []int
	for i, c := range text {
		if c == '\n' || c == '\r' {
			ends = append(ends, i)
		}
	}
	whole := errorUpTo(len(text))
	first := sort.Search(len(ends), func(i int) bool { return errorUpTo(ends[i]+1) == whole })
	return jsoncheck.Line(text, append(ends, len(text))[first])
}

// textTags are the tags that do not change what a node's text means.
var textTags = []string{"!!map", "!!seq", "!!str", "!!int", "!!float", "!!bool", "!!null", "!!timestamp", "!!merge"}

// yamlCheck rejects unknown tags, and aliases that are unsafe to follow.
type yamlCheck struct {
	sizes    map[*yaml.Node]int // of the anchored nodes that have ended
	expanded int
}

// measure checks n, and returns its size with all aliases expanded.
func (c *yamlCheck) measure(n *yaml.Node) (int, error) {
	if n.Kind == yaml.AliasNode {
		size, ended := c.sizes[n.Alias]
		if !ended {
			return 0, refusef(n.Line, "the alias *%s is inside the value that it refers to: remove it", n.Value)
		}
		if c.expanded += size; c.expanded > maxExpansion {
			return 0, refusef(n.Line, "the aliases expand to too much data: use fewer, or %s", storeWhole)
		}
		return size, nil
	}
	if !slices.Contains(textTags, n.ShortTag()) {
		return 0, refusef(n.Line, "unsupported tag %s: put it in quotes with its value, or %s", shortened(n.Tag), storeWhole)
	}
	total := nodeBytes + len(n.Value)
	for _, child := range n.Content {
		size, err := c.measure(child)
		if err != nil {
			return 0, err
		}
		total += size
	}
	if n.Anchor != "" {
		c.sizes[n] = total
	}
	return total, nil
}

// resolved returns the node that an alias refers to, and any other node itself.
func resolved(n *yaml.Node) *yaml.Node { return cmp.Or(n.Alias, n) }

func sameYAML(a, b *yaml.Node) bool {
	a, b = resolved(a), resolved(b)
	return a.Kind == b.Kind && (a.Tag == "!!null") == (b.Tag == "!!null") && a.Value == b.Value && slices.EqualFunc(a.Content, b.Content, sameYAML)
}

// A yamlField is an entry of a mapping. Its value is not an alias.
type yamlField struct {
	name  string
	line  int
	value *yaml.Node
}

// yamlFields returns a mapping's own entries, and then those that it inherits through a merge key (<<).
func yamlFields(mapping *yaml.Node) (fields []yamlField, _ error) {
	var bases []*yaml.Node
	seen := map[string]*yaml.Node{}
	for pair := range slices.Chunk(mapping.Content, 2) {
		name, line, value := resolved(pair[0]), pair[0].Line, resolved(pair[1])
		switch {
		case name.Kind != yaml.ScalarNode:
			return nil, refusef(line, "a name must be text: if this is a template such as {{ x }}, render it first or put it in quotes")
		case seen[name.Value] != nil:
			if !sameYAML(seen[name.Value], value) {
				return nil, duplicateKey(name.Value, line)
			}
		case name.Tag != "!!merge":
			fields = append(fields, yamlField{name.Value, line, value})
		case value.Kind == yaml.SequenceNode:
			bases = value.Content
		default:
			bases = pair[1:]
		}
		seen[name.Value] = value
	}
	for _, base := range bases {
		if resolved(base).Kind != yaml.MappingNode {
			return nil, refusef(base.Line, "<< merges only mappings: if it is a name, put it in quotes")
		}
		inherited, err := yamlFields(resolved(base))
		if err != nil {
			return nil, err
		}
		for _, f := range inherited {
			if seen[f.name] == nil {
				seen[f.name], fields = f.value, append(fields, f)
			}
		}
	}
	return fields, nil
}

// yamlFlattener calls item for each key.
type yamlFlattener struct {
	index bool // lists yield a key for each element
	notes *notes
	item  func(Item, int) error
}

func (y yamlFlattener) mapping(n *yaml.Node, at path) error {
	fields, err := yamlFields(n)
	if err != nil {
		return err
	}
	if len(fields) == 0 && at.depth > 0 {
		return y.item(Item{Key: at.key, Value: emptyObject(y.index)}, n.Line)
	}
	for _, f := range fields {
		if err := y.field(f, at); err != nil {
			return err
		}
	}
	return nil
}

func (y yamlFlattener) field(f yamlField, parent path) error {
	at, err := parent.child(f.name, f.line)
	if err != nil {
		return err
	}
	item := Item{Key: at.key, Value: []byte(f.value.Value)}
	switch {
	case f.value.Kind == yaml.MappingNode:
		return y.mapping(f.value, at)
	case f.value.Kind == yaml.SequenceNode && y.index:
		y.notes.lists.add(at.key, true)
		for i, element := range f.value.Content {
			if err := y.field(yamlField{strconv.Itoa(i), element.Line, resolved(element)}, at); err != nil {
				return err
			}
		}
		return nil
	case f.value.Kind == yaml.SequenceNode:
		var b bytes.Buffer
		if err := yamlToJSON(&b, f.value, at.depth); err != nil {
			return err
		}
		item.Value = b.Bytes()
	case f.value.Tag == "!!null":
		y.notes.addNull(at.key, y.index)
		return nil
	}
	return y.item(item, f.line)
}

// yamlToJSON writes n as compact JSON. A scalar that JSON would spell differently, such as 010,
// becomes a string, so that it keeps its text.
func yamlToJSON(b *bytes.Buffer, n *yaml.Node, depth int) error {
	if err := checkDepth(depth, n.Line); err != nil {
		return err
	}
	switch {
	case n.Kind == yaml.SequenceNode:
		return writeList(b, "[]", n.Content, func(element *yaml.Node) error { return yamlToJSON(b, resolved(element), depth+1) })
	case n.Kind == yaml.MappingNode:
		fields, err := yamlFields(n)
		if err != nil {
			return err
		}
		return writeList(b, "{}", fields, func(f yamlField) error {
			if err := writeString(b, f.name); err != nil {
				return err
			}
			b.WriteByte(':')
			return yamlToJSON(b, f.value, depth+1)
		})
	case n.Tag == "!!null":
		b.WriteString("null")
	case n.Tag != "!!str" && json.Valid([]byte(n.Value)):
		b.WriteString(n.Value)
	default:
		return writeString(b, n.Value)
	}
	return nil
}

// writeList writes elements between brackets, separated by commas.
func writeList[T any](b *bytes.Buffer, brackets string, elements []T, write func(T) error) error {
	b.WriteByte(brackets[0])
	for i, element := range elements {
		if i > 0 {
			b.WriteByte(',')
		}
		if err := write(element); err != nil {
			return err
		}
	}
	return b.WriteByte(brackets[1])
}
