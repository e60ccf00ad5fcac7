package node

import (
	"go/ast"
	"go/parser"
	"go/token"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// A type that holds a *Node can reach all of it, and its tests need a cluster. This list only shrinks.
func TestTypesThatHoldANode(t *testing.T) {
	want := []string{
		"commitBroadcaster", "copyCheck", "diskWatch", "host", "leaderLease", "linkTester",
		"memberTransport", "neededSnapshot", "pipeline", "witness",
	}
	names, err := filepath.Glob("*.go")
	if err != nil {
		t.Fatal(err)
	}
	var got []string
	for _, name := range names {
		if strings.HasSuffix(name, "_test.go") {
			continue
		}
		file, err := parser.ParseFile(token.NewFileSet(), name, nil, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		for n := range ast.Preorder(file) {
			if spec, ok := n.(*ast.TypeSpec); ok && refersToNode(spec.Type) {
				got = append(got, spec.Name.Name)
			}
		}
	}
	if slices.Sort(got); !slices.Equal(got, want) {
		t.Errorf("these types hold a *Node:\n got %q\nwant %q\ngive a new type an interface instead: see \"Adding a duty of the leader\" in CONTRIBUTING.md", got, want)
	}
}

// refersToNode reports whether a type is built from Node or host.
func refersToNode(typ ast.Expr) (found bool) {
	ast.Inspect(typ, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.Field: // its name does not count
			found = found || refersToNode(n.Type)
			return false
		case *ast.Ident:
			found = found || n.Name == "Node" || n.Name == "host"
		}
		return true
	})
	return found
}
