package reference

import (
	"cmp"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"maps"
	"net/http"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// source holds the declarations of the program. Reading them spares its packages from exporting their
// tables, and gives access to comments.
type source struct {
	g        *generator
	values   map[string]*ast.ValueSpec // constants and variables, by package.name
	literals []string                  // error codes that are passed as literals
}

func (g *generator) readSource() *source {
	src := &source{g: g, values: map[string]*ast.ValueSpec{}}
	for _, dir := range []string{"apps/keyval", "client/api", "core/httpapi", "core/node"} {
		g.errs = append(g.errs, fs.WalkDir(g.repo, dir, func(name string, _ fs.DirEntry, err error) error {
			if err != nil || !strings.HasSuffix(name, ".go") || strings.HasSuffix(name, "_test.go") {
				return err
			}
			file, err := parser.ParseFile(token.NewFileSet(), name, g.read(name), parser.ParseComments|parser.SkipObjectResolution)
			if err == nil {
				src.add(file)
			}
			return err
		}))
	}
	return src
}

var codeSyntax = regexp.MustCompile(`^[a-z_]+$`)

func (s *source) add(file *ast.File) {
	pkg := file.Name.Name
	ast.Inspect(file, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.ValueSpec:
			if len(n.Values) == 1 {
				s.values[pkg+"."+n.Names[0].Name] = n
			}
		case *ast.CallExpr: // such as NewProblem(http.StatusGone, "removed", detail)
			if len(n.Args) == 3 && statusOf(n.Args[0]) != 0 && codeSyntax.MatchString(s.text(pkg, n.Args[1])) {
				s.literals = append(s.literals, s.text(pkg, n.Args[1]))
			}
		}
		return true
	})
}

// text returns the value of a literal, or of a constant of pkg, or else "".
func (s *source) text(pkg string, e ast.Expr) string {
	switch e := e.(type) {
	case *ast.BasicLit:
		if text, err := strconv.Unquote(e.Value); err == nil {
			return text
		}
		return e.Value
	case *ast.Ident:
		if spec := s.values[pkg+"."+e.Name]; spec != nil {
			if lit, ok := spec.Values[0].(*ast.BasicLit); ok {
				return s.text(pkg, lit)
			}
		}
	}
	return ""
}

// elements returns the elements of a slice or map variable.
func (s *source) elements(name string) []ast.Expr {
	if s.values[name] == nil {
		s.g.failf("%s does not exist", name)
		return nil
	}
	return s.values[name].Values[0].(*ast.CompositeLit).Elts
}

// A constant is a code and its description.
type constant struct{ name, value, comment string }

// constants returns the constants whose qualified names match pattern.
func (s *source) constants(pattern string) (all []constant) {
	match := regexp.MustCompile(pattern)
	for _, qualified := range slices.Sorted(maps.Keys(s.values)) {
		pkg, name, _ := strings.Cut(qualified, ".")
		if spec := s.values[qualified]; match.MatchString(qualified) && s.text(pkg, spec.Values[0]) != "" {
			comment := strings.Join(strings.Fields(cmp.Or(spec.Comment, spec.Doc).Text()), " ")
			all = append(all, constant{name, s.text(pkg, spec.Values[0]), comment})
		}
	}
	return all
}

// statusOf returns the value of an error status such as http.StatusGone, or 0.
func statusOf(e ast.Expr) int {
	if selector, ok := e.(*ast.SelectorExpr); ok {
		for status := http.StatusBadRequest; status <= http.StatusInsufficientStorage; status++ {
			if selector.Sel.Name == "Status"+strings.ReplaceAll(http.StatusText(status), " ", "") {
				return status
			}
		}
	}
	return 0
}

// codeComment matches the comment of an error code: its statuses, and its meaning.
var codeComment = regexp.MustCompile(`^(\d{3}(?:, \d{3})*): (.+)$`)

// retry says whether to resend a request after an error, by its status.
func retry(statuses string) string {
	switch statuses[len(statuses)-3:] {
	case "408", "429", "503":
		return "yes"
	case "500", "504":
		return "**if idempotent**"
	}
	return "no"
}

func (g *generator) errorCodes(src *source) {
	p := g.newPage("errors.md", "Error codes and exit codes")
	p.printf("## HTTP errors\n\nEvery error of the HTTP API has a stable `code` for programs, and a `detail` that tells a person what to fix. " +
		"The column \"retry\" says whether to send the same request again:\n\n" +
		"- **yes**: the request changed nothing, and may succeed later or at another node. Wait for `Retry-After` if the response has it.\n" +
		"- **no**: the request changed nothing. Resending it is safe, but will not help until the cause is fixed.\n" +
		"- **if idempotent**: a write may have been applied, or may still be, so reading the key does not settle it. " +
		"Resend it only if it is conditional, or with the [`Idempotency-Key`](../api.md#writes-that-are-safe-to-send-again) " +
		"of the first attempt. The same holds for any error with `\"outcome\":\"unknown\"`.")
	described, used := map[string]bool{}, src.literals
	var rows, refusals [][]string
	for _, c := range src.constants(`\.[cC]ode[A-Z]`) {
		used = append(used, c.value)
		if m := codeComment.FindStringSubmatch(c.comment); m != nil {
			described[c.value] = true
			rows = append(rows, []string{m[1], code(c.value), retry(m[1]), p.text(m[2])})
		}
	}
	for _, c := range src.constants(`^api\.Refused[A-Z]`) {
		used = append(used, c.value)
		if m := codeComment.FindStringSubmatch(c.comment); m != nil {
			described[c.value] = true
			refusals = append(refusals, []string{m[1], code(c.value), p.text(m[2])})
		}
	}
	for _, name := range used {
		if !described[name] {
			g.failf("the error code %s has no description: give it a constant in client/api/codes.go with a comment such as // 404: no such key", name)
		}
	}
	slices.SortFunc(rows, slices.Compare)
	p.table([]string{"status", "code", "retry", "meaning"}, rows)

	p.printf("## Refused membership changes\n\nThe leader uses these codes when it refuses to add, remove or change a member, or to transfer leadership.")
	slices.SortFunc(refusals, slices.Compare)
	p.table([]string{"status", "code", "what was refused"}, refusals)

	rows = [][]string{{"0", "success"}}
	for _, c := range src.constants(`^(cmdline|session|coordination)\.[eE]xit[A-Z]`) {
		if _, err := strconv.Atoi(c.value); err != nil {
			continue // a help text
		}
		if c.comment == "" {
			g.failf("the exit code %s has no comment", c.name)
		}
		rows = append(rows, []string{c.value, p.text(c.comment)})
	}
	slices.SortFunc(rows, func(a, b []string) int { return cmp.Or(len(a[0])-len(b[0]), slices.Compare(a, b)) })
	p.printf("## Exit codes")
	p.table([]string{"code", "meaning"}, rows)
}
