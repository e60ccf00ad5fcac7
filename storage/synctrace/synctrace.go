// Package synctrace checks the order of a test's writes, syncs, renames and removals, from a trace of its
// system calls. A power loss keeps only what was synced: a file's contents by a sync of the file, and its
// name by a sync of its directory. So the test fails if anything else is unsynced
//   - when the test says that its work is durable,
//   - when a file is renamed, which publishes it, or
//   - when a file is removed, since something has taken its place.
//
// It is for the tests of keyval's packages, and needs strace.
package synctrace

import (
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// dirEnv names the directory of the re-executed test.
const dirEnv = "KEYVAL_TEST_TRACED_DIR"

// Run calls scenario with an empty directory, in a traced copy of the test. Files whose paths match the
// regular expression scratch need not survive a power loss. Run skips the test without strace, unless
// KEYVAL_TEST_NO_SKIP is set.
func Run(t *testing.T, scratch string, scenario func(dir string)) {
	t.Helper()
	if dir := os.Getenv(dirEnv); dir != "" {
		scenario(dir)
		Durable(t, "the scenario has ended")
		mark(t, setUp) // the test's cleanup follows
		return
	}
	if out, err := exec.CommandContext(t.Context(), "strace", "true").CombinedOutput(); err != nil && os.Getenv("KEYVAL_TEST_NO_SKIP") == "" {
		t.Skipf("needs strace: %v: %s", err, out)
	}
	dir, err := filepath.EvalSymlinks(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	output := filepath.Join(t.TempDir(), "trace")
	const calls = "/^(open|mkdir|rename|link|unlink|rmdir|p?write|ftruncate|copy_file_range|f(data)?sync)"
	cmd := exec.CommandContext(t.Context(), "strace", "-f", "--seccomp-bpf", "-qq", "-y", "-z", "-s", "100", "-o", output, "-e", "trace="+calls,
		os.Args[0], "-test.run=^"+strings.ReplaceAll(t.Name(), "/", "$/^")+"$")
	cmd.Env = append(os.Environ(), dirEnv+"="+dir)
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	trace, err := os.ReadFile(output)
	if err == nil {
		err = check(string(trace), dir, regexp.MustCompile(scratch))
	}
	if err != nil {
		t.Error(err)
	}
}

// The marks that a scenario writes to the null device, and so into the trace.
const (
	durable = "durable: "
	setUp   = "set up"
	given   = "given"
)

// Durable says that all changes so far must survive a power loss, because of what when says.
func Durable(t *testing.T, when string) {
	t.Helper()
	mark(t, durable+when)
}

// Given calls prepare, whose changes count as synced.
func Given(t *testing.T, prepare func()) {
	t.Helper()
	mark(t, setUp)
	prepare()
	mark(t, given)
}

func mark(t *testing.T, text string) {
	t.Helper()
	if err := os.WriteFile(os.DevNull, []byte(text), 0); err != nil {
		t.Fatal(err)
	}
}

// A disk is what a trace has shown of a directory.
type disk struct {
	root    string
	scratch *regexp.Regexp
	exists  map[string]bool
	empty   map[string]bool // files that were created but not written, and so have nothing to lose
	// These have the paths whose changes of that kind are unsynced.
	contents, names, removals map[string]bool
	preparing                 bool
}

var (
	callPattern = regexp.MustCompile(`^\d+ +(\w+)\((.*)`)
	// pathPattern matches a descriptor with its path, a name, or a directory and a name in it.
	pathPattern = regexp.MustCompile(`(?:\w+<([^>]*)>(?:, "([^"]*)")?|"([^"]*)")`)
)

func check(trace, root string, scratch *regexp.Regexp) error {
	d := disk{
		root: root, scratch: scratch, exists: map[string]bool{}, empty: map[string]bool{},
		contents: map[string]bool{}, names: map[string]bool{}, removals: map[string]bool{},
	}
	for line := range strings.Lines(trace) {
		if m := callPattern.FindStringSubmatch(line); m != nil {
			if err := d.apply(m[1], m[2]); err != nil {
				return err
			}
		}
	}
	if !strings.Contains(trace, root+"/") {
		return fmt.Errorf("the trace shows no file in %s", root)
	}
	return nil
}

func (d *disk) apply(call, args string) error {
	found := pathPattern.FindAllStringSubmatch(args, 2)
	if len(found) == 0 {
		return nil
	}
	path := func(i int) string {
		if name := found[i][2] + found[i][3]; filepath.IsAbs(name) {
			return filepath.Clean(name)
		}
		return filepath.Join(found[i][1], found[i][2])
	}
	switch file := found[0][1]; {
	case call == "write" && file == os.DevNull:
		return d.mark(found[0][2])
	case strings.Contains(call, "write"), call == "ftruncate":
		d.contents[file], d.empty[file] = d.exists[file], false
	case call == "copy_file_range":
		to := found[1][1]
		d.contents[to], d.empty[to] = d.exists[to], false
	case strings.HasSuffix(call, "sync"):
		delete(d.contents, file)
		in := func(name string, _ bool) bool { return filepath.Dir(name) == file }
		maps.DeleteFunc(d.names, in)
		maps.DeleteFunc(d.removals, in)
	case strings.HasPrefix(call, "mkdir"):
		d.create(path(0))
	case strings.HasPrefix(call, "open") && strings.Contains(args, "O_CREAT"):
		d.empty[path(0)] = d.empty[path(0)] || !d.exists[path(0)]
		d.create(path(0))
	case strings.HasPrefix(call, "link"):
		d.create(path(1))
		d.contents[path(1)] = d.contents[path(0)]
	case strings.HasPrefix(call, "rename"):
		return d.rename(path(0), path(1))
	case strings.HasPrefix(call, "unlink"), call == "rmdir":
		return d.remove(path(0))
	}
	return nil
}

func (d *disk) mark(text string) error {
	if when, ok := strings.CutPrefix(text, durable); ok {
		return d.wantSynced(when, "", true)
	}
	if d.preparing = text == setUp; text == given {
		clear(d.contents)
		clear(d.names)
		clear(d.removals)
	}
	return nil
}

func (d *disk) create(name string) {
	if within(name, d.root) && name != d.root && !d.exists[name] {
		d.exists[name], d.names[name] = true, true
	}
}

func (d *disk) rename(from, to string) error {
	if !d.exists[from] {
		return nil
	}
	for _, set := range []map[string]bool{d.exists, d.contents, d.names, d.removals} {
		delete(set, to)
		for _, name := range slices.Collect(maps.Keys(set)) {
			if within(name, from) {
				set[to+name[len(from):]] = set[name]
				delete(set, name)
			}
		}
	}
	delete(d.empty, to)
	d.names[to], d.removals[from] = true, filepath.Dir(from) != filepath.Dir(to)
	if d.scratch.MatchString(to) { // it is as good as removed
		d.removals[from] = true
		return d.wantSynced(d.short(from)+" is discarded", "", false)
	}
	return d.wantSynced(d.short(from)+" is renamed to "+d.short(to), to, false)
}

func (d *disk) remove(name string) error {
	if !d.exists[name] {
		return nil
	}
	wasDurable := !d.names[name] && !d.scratch.MatchString(name)
	for _, set := range []map[string]bool{d.exists, d.empty, d.contents, d.names, d.removals} {
		maps.DeleteFunc(set, func(other string, _ bool) bool { return within(other, name) })
	}
	if d.removals[name] = wasDurable; !wasDurable {
		return nil
	}
	return d.wantSynced(d.short(name)+" is removed", "", false)
}

// wantSynced returns an error if the contents or the name of a file are unsynced, other than the name except.
func (d *disk) wantSynced(when, except string, removals bool) error {
	var lost []string
	for what, set := range map[string]map[string]bool{"the contents of ": d.contents, "the name ": d.names, "the removal of ": d.removals} {
		for name, unsynced := range set {
			exempt := what == "the name " && (name == except || d.empty[name]) || what == "the removal of " && !removals
			if unsynced && !exempt && !d.preparing && !d.scratch.MatchString(name) {
				lost = append(lost, what+d.short(name))
			}
		}
	}
	if len(lost) == 0 {
		return nil
	}
	slices.Sort(lost)
	return fmt.Errorf("when %s, a power loss could undo %s", when, strings.Join(lost, ", "))
}

func (d *disk) short(name string) string { return strings.TrimPrefix(name, d.root+"/") }

func within(name, dir string) bool { return name == dir || strings.HasPrefix(name, dir+"/") }
