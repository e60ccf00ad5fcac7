package kit

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"runtime/debug"
	"slices"
	"strings"
)

// HangPrefix starts the line that a child prints before it exits because of a hang.
const HangPrefix = "no response within "

// ExitReason summarizes why a child exited, given its output.
func ExitReason(output string) string {
	for line := range strings.SplitSeq(output, "\n") {
		switch {
		case strings.HasPrefix(line, "[signal "):
			signal, _, _ := strings.Cut(strings.TrimPrefix(line, "[signal "), " code=")
			return signal + InFunction(output)
		case strings.HasPrefix(line, "panic: "), strings.HasPrefix(line, "fatal error: ") && !strings.Contains(output, "[signal "):
			return line + InFunction(output)
		case strings.HasPrefix(line, HangPrefix):
			return line
		}
	}
	if line := strings.TrimSpace(FirstLine(output)); line != "" {
		return line
	}
	return "no output"
}

// FirstLine returns the first line of text that is not blank.
func FirstLine(text string) string {
	line, _, _ := strings.Cut(strings.TrimSpace(text), "\n")
	return line
}

// kitFunction matches the functions of the kits in a stack.
var kitFunction = regexp.MustCompile(`keyval/(logstore|rafttransport)/(logstoretest|transporttest|certify|internal/kit)\.`)

// InFunction returns ", in NAME" for the function under test that the stacks show: the
// innermost one that belongs to neither Go nor a kit, preferring goroutines in which a kit
// is waiting. It returns "" if there is none.
func InFunction(stacks string) string {
	kitFrames := func(goroutine string) int { return len(kitFunction.FindAllStringIndex(goroutine, -1)) }
	goroutines := strings.Split(stacks, "\n\n")
	slices.SortStableFunc(goroutines, func(a, b string) int { return kitFrames(b) - kitFrames(a) })
	for line := range strings.SplitSeq(strings.Join(goroutines, "\n"), "\n") {
		if name := functionIn(line); underTest(name) {
			return ", in " + name
		}
	}
	return ""
}

// functionIn returns the function that a line of a stack names, or "". Goroutine profiles
// have "#	0x47f1	name+0x21	file:line", and panics have "name(arguments)".
func functionIn(line string) (name string) {
	if profiled, ok := strings.CutPrefix(line, "#\t0x"); ok {
		_, name, _ = strings.Cut(profiled, "\t")
		name, _, _ = strings.Cut(name, "+0x")
	} else if end := strings.LastIndex(line, "("); end > 0 && !strings.HasPrefix(line, "\t") && !strings.HasPrefix(line, "created by") {
		name = line[:end]
	}
	return strings.TrimSpace(name)
}

// underTest reports whether a function belongs to neither Go nor a kit.
func underTest(function string) bool {
	host, _, hasPath := strings.Cut(function, "/")
	if !hasPath {
		return strings.HasPrefix(function, "main.") && function != "main.main"
	}
	// The paths of the standard library have no host.
	return strings.Contains(host, ".") && !strings.HasPrefix(function, "golang.org/x/sys") && !kitFunction.MatchString(function)
}

// ModuleVersion returns the version of module in this build, or "" if it is unknown.
func ModuleVersion(module string) string {
	info, ok := debug.ReadBuildInfo()
	if !ok {
		return ""
	}
	for _, m := range info.Deps {
		if m.Path == module {
			if m.Replace != nil {
				return m.Replace.Version
			}
			return m.Version
		}
	}
	return ""
}

// The exit codes of a scorecard program.
const (
	ExitFailure = 1
	ExitUsage   = 2
)

// UncheckedHint explains why -require fails although no check has.
const UncheckedHint = "-require: some checks did not run: run them as described above, or accept that with -allow-unchecked"

// Choose returns the elements of all that the comma-separated list only names, or all if
// the list is empty. names has the name of each element, and kind is "store" or "transport".
// Names must be unique, because a child finds its element by name.
func Choose[T any](kind string, all []T, names []string, only string) (chosen []T, err error) {
	if len(all) == 0 {
		return nil, fmt.Errorf("no %s to check: pass one to certify.Main", kind)
	}
	for i, name := range names {
		if slices.Contains(names[:i], name) {
			return nil, fmt.Errorf("each %s needs a unique name: %q is a duplicate", kind, name)
		}
	}
	if only == "" {
		return all, nil
	}
	for name := range strings.SplitSeq(only, ",") {
		i := slices.Index(names, name)
		if i < 0 {
			return nil, fmt.Errorf("-%ss: unknown %[1]s %q: want one of %s", kind, name, strings.Join(names, ", "))
		}
		chosen = append(chosen, all[i])
	}
	return chosen, nil
}

// WriteFiles creates dir and writes the files of a scorecard to it, given by name.
func WriteFiles(dir string, files map[string]string) error {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	for name, text := range files {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o644); err != nil {
			return err
		}
	}
	return nil
}
