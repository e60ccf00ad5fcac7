package versionchecks

import (
	"cmp"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"io/fs"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/fstest"
)

// A check is a constant version in a comparison, or in a call of since.
type check struct {
	*source
	name           string // package, function and version, and a number if they are not unique
	version        int    // the first on its newer side
	line, from, to int    // of the constant
}

type source struct {
	file   string
	text   []byte
	syntax *ast.File
}

// versionName matches version9 and QuotaVersion. It leaves out Version, which is that of the build.
var versionName = regexp.MustCompile(`^version\d*$|.Version$`)

// findChecks returns the checks of versions from first on below some directories, in the order of their files.
func findChecks(t *testing.T, files fs.FS, first int, dirs ...string) (checks []check) {
	positions, versions := token.NewFileSet(), constants{}
	var sources []*source
	for _, dir := range dirs {
		must(t, fs.WalkDir(files, dir, func(file string, _ fs.DirEntry, err error) error {
			if err != nil || !strings.HasSuffix(file, ".go") || strings.HasSuffix(file, "_test.go") {
				return err
			}
			text, err := fs.ReadFile(files, file)
			must(t, err)
			syntax, err := parser.ParseFile(positions, file, text, parser.SkipObjectResolution)
			must(t, err)
			versions.add(syntax)
			sources = append(sources, &source{file, text, syntax})
			return nil
		}))
	}
	seen := map[string]int{}
	for _, s := range sources {
		pkg, function := s.syntax.Name.Name, ""
		for n := range ast.Preorder(s.syntax) {
			if f, ok := n.(*ast.FuncDecl); ok {
				function = f.Name.Name
			}
			operand, version := versions.checked(pkg, n)
			if version < first {
				continue
			}
			name := fmt.Sprintf("%s.%s@%d", pkg, function, version)
			if seen[name]++; seen[name] > 1 {
				name += fmt.Sprint("#", seen[name])
			}
			from, to := positions.Position(operand.Pos()), positions.Position(operand.End())
			checks = append(checks, check{s, name, version, from.Line, from.Offset, to.Offset})
		}
	}
	slices.SortFunc(checks, func(a, b check) int { return cmp.Or(cmp.Compare(a.file, b.file), a.from-b.from) })
	return checks
}

// constants holds the definitions of versions by their qualified names.
type constants map[string]ast.Expr

func (c constants) add(f *ast.File) {
	for n := range ast.Preorder(f) {
		if spec, ok := n.(*ast.ValueSpec); ok && len(spec.Values) == 1 && versionName.MatchString(spec.Names[0].Name) {
			c[f.Name.Name+"."+spec.Names[0].Name] = spec.Values[0]
		}
	}
}

// value returns the number that e stands for in a package, or 0.
func (c constants) value(pkg string, e ast.Expr) int {
	switch e := e.(type) {
	case *ast.BasicLit:
		n, _ := strconv.Atoi(e.Value)
		return n
	case *ast.Ident:
		return c.value(pkg, c[pkg+"."+e.Name])
	case *ast.SelectorExpr:
		return c.value(types.ExprString(e.X), e.Sel)
	}
	return 0
}

// checked returns the constant of a check, and the first version on its newer side. That is 0 if n is no check.
func (c constants) checked(pkg string, n ast.Node) (ast.Expr, int) {
	switch n := n.(type) {
	case *ast.CallExpr:
		if f, ok := n.Fun.(*ast.SelectorExpr); ok && f.Sel.Name == "since" {
			for _, arg := range n.Args {
				if version := c.value(pkg, arg); version > 0 {
					return arg, version
				}
			}
		}
	case *ast.BinaryExpr:
		if n.Op.Precedence() != token.EQL.Precedence() || !strings.Contains(strings.ToLower(types.ExprString(n)), "version") {
			break
		}
		operand, isOlder := n.Y, n.Op == token.GTR || n.Op == token.LEQ
		if c.value(pkg, n.X) > 0 {
			operand, isOlder = n.X, n.Op == token.LSS || n.Op == token.GEQ
		}
		if isOlder {
			return operand, c.value(pkg, operand) + 1
		}
		return operand, c.value(pkg, operand)
	}
	return nil, 0
}

func TestFindChecks(t *testing.T) {
	files := fstest.MapFS{
		"api/api.go": {Data: []byte("package api; const QuotaVersion = 9")},
		"p/p.go": {Data: []byte(`package p
			const (version8 = 8; version12 = 12; ownVersion = api.QuotaVersion)
			func f() {
				use(s.since(version12), s.since(api.QuotaVersion), v > version8, ownVersion <= v, n.MinVersion() < 11)
				use(s.since(version8), v >= version8, size < 11, max(v, version12))
			}`)},
	}
	var got []string
	for _, c := range findChecks(t, files, 9, ".") {
		got = append(got, fmt.Sprintf("%s %s", c.name, c.text[c.from:c.to]))
	}
	if want := []string{"p.f@12 version12", "p.f@9 api.QuotaVersion", "p.f@9#2 version8", "p.f@9#3 ownVersion", "p.f@11 11"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
