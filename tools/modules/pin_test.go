package main

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

// A fixture is a repository in which app requires mid and base, and mid requires base. The
// modules examples/one and bench/nested, which lies in another module, are not released.
type fixture struct {
	t *testing.T
	shell
}

func newFixture(t *testing.T) fixture {
	t.Setenv("GIT_CONFIG_GLOBAL", os.DevNull)
	t.Setenv("GIT_ALLOW_PROTOCOL", "file")
	t.Setenv("GOPROXY", "off")
	f := fixture{t, shell{t.TempDir(), os.Environ()}.without(repositoryVariables...)}
	f.must("git", "init", "--initial-branch=topic")
	f.must("git", "config", "user.name", "test")
	f.must("git", "config", "user.email", "test@example.com")
	f.must("git", "commit", "--allow-empty", "--message=Start")
	f.write("go.work", "go 1.26.0\nuse (\n./app\n./base\n./bench\n./bench/nested // unreleased\n./examples/one // unreleased\n./mid\n)\n")
	f.module("base")
	f.module("bench", "base")
	f.module("mid", "base")
	f.module("bench/nested", "bench")
	f.module("examples/one", "mid")
	f.module("app", "base", "mid")
	f.write("app/code.go", "package main\nimport (\n\""+repository+"/base\"\n_ \""+repository+"/mid\"\n\"fmt\"\n)\nfunc main() { fmt.Print(base.Old) }\n")
	f.write("base/code.go", "package base\nconst Old = 1\n")
	f.check(f.workspace().require("v0.1.0"))
	f.commit()
	return f
}

func (f fixture) check(err error) {
	f.t.Helper()
	if err != nil {
		f.t.Fatal(err)
	}
}

func (f fixture) fails(err error, want string) {
	f.t.Helper()
	if err == nil || !strings.Contains(err.Error(), want) {
		f.t.Fatalf("got error %v, want one with %q", err, want)
	}
}

func (f fixture) must(name string, args ...string) string {
	f.t.Helper()
	out, err := f.run(f.t.Context(), name, args...)
	f.check(err)
	return out
}

func (f fixture) write(name, text string) {
	f.t.Helper()
	name = filepath.Join(f.dir, name)
	f.check(errors.Join(os.MkdirAll(filepath.Dir(name), 0o700), os.WriteFile(name, []byte(text), 0o600)))
}

func (f fixture) module(dir string, requires ...string) {
	f.t.Helper()
	mod, code := "module "+repository+"/"+dir+"\ngo 1.26.0\n", "package "+filepath.Base(dir)+"\n"
	for _, other := range requires {
		mod += "require " + repository + "/" + other + " v0.1.0\n"
		code += "import _ \"" + repository + "/" + other + "\"\n"
	}
	f.write(dir+"/go.mod", mod)
	f.write(dir+"/code.go", code)
}

func (f fixture) commit() {
	f.t.Helper()
	f.must("git", "add", "--all")
	f.check(f.commitAll(f.t.Context(), time.Now(), "Change"))
}

func (f fixture) workspace() workspace {
	f.t.Helper()
	w, err := readWorkspace(f.dir)
	f.check(err)
	return w
}

func (f fixture) pin() error       { return f.workspace().pin(f.t.Context(), f.shell, time.Now()) }
func (f fixture) checkPins() error { return f.workspace().checkPins(f.t.Context(), f.shell) }

// pinCommits pins, checks the pins, and returns the number of new commits.
func (f fixture) pinCommits() int {
	f.t.Helper()
	before := f.must("git", "rev-parse", "HEAD")
	f.check(f.pin())
	f.check(f.checkPins())
	return len(strings.Fields(f.must("git", "rev-list", before+"..")))
}

// installed returns what app prints when it is installed from the git URL of HEAD.
func (f fixture) installed() string {
	f.t.Helper()
	return f.user().must("go", "run", repository+"/app@main")
}

// user returns an empty directory, from which HEAD is reachable through the git URL.
func (f fixture) user() fixture {
	f.t.Helper()
	ctx, tmp := f.t.Context(), f.t.TempDir()
	f.t.Cleanup(func() { f.check(removeAll(tmp)) })
	clone, err := f.workspace().clone(ctx, tmp)
	f.check(err)
	s, err := userShell(ctx, tmp, clone)
	f.check(err)
	return fixture{f.t, s}
}

func TestPin(t *testing.T) {
	f := newFixture(t)
	f.fails(f.checkPins(), "base v0.1.0: there is no such tag")
	f.must("git", "checkout", "--detach")
	f.check(f.pin())
	f.check(f.checkPins())

	pinned := f.must("git", "rev-parse", "HEAD")
	f.check(f.pin())
	if head := f.must("git", "rev-parse", "HEAD"); head != pinned {
		t.Error("pin committed although the pins were current")
	}

	f.write("bench/nested/more.go", "package nested\n")
	f.fails(f.pin(), "the working tree has changes")
	f.commit()
	f.check(f.checkPins())

	f.write("base/code.go", "package base\nconst Old = 2\n")
	f.commit()
	f.fails(f.checkPins(), "has changed since then, for example base/code.go")
	if got := f.installed(); got != "1" {
		t.Errorf("with stale pins, the program prints %s, want 1", got)
	}
	f.check(f.pin())
	f.check(f.checkPins())
	if got := f.installed(); got != "2" {
		t.Errorf("the program prints %s, want 2", got)
	}
}

func TestPinTakesOneCommit(t *testing.T) {
	f := newFixture(t)
	f.check(f.pin())

	// The pinned mid requires the old base, with which it does not compile.
	f.write("base/code.go", "package base\nconst Old, New = 2, 2\n")
	f.write("mid/new.go", "package mid\nimport \""+repository+"/base\"\nconst _ = base.New\n")
	f.commit()
	if got := f.pinCommits(); got != 1 {
		t.Errorf("got %d commits, want 1", got)
	}
	if got := f.installed(); got != "2" {
		t.Errorf("the program prints %s, want 2", got)
	}

	f.write("mid/go.mod", f.must("git", "show", "HEAD:mid/go.mod")+"\nretract v0.0.1\n")
	f.commit()
	f.fails(f.checkPins(), "its go.mod has changed")
}

// The module bench needs only a package of mid that does not import base, and so does not list base.
// A program that gets bench can still import the rest of mid.
func TestPinCoversUnlistedModules(t *testing.T) {
	f := newFixture(t)
	f.module("bench", "mid")
	f.write("bench/code.go", "package bench\nimport _ \""+repository+"/mid/leaf\"\n")
	f.write("mid/leaf/code.go", "package leaf\n")
	f.commit()
	f.check(f.pin())

	f.write("base/new.go", "package base\nconst New = 2\n")
	f.write("mid/new.go", "package mid\nimport \""+repository+"/base\"\nconst New = base.New\n")
	f.commit()
	if got := f.pinCommits(); got != 2 {
		t.Errorf("got %d commits, want 2", got)
	}
	u := f.user()
	u = fixture{t, u.in(filepath.Join(u.dir, "program"))}
	u.write("go.mod", "module example.com/program\ngo 1.26.0\n")
	u.write("main.go", "package main\nimport (\n_ \""+repository+"/bench\"\n\""+repository+"/mid\"\n\"fmt\"\n)\nfunc main() { fmt.Print(mid.New) }\n")
	u.must("go", "get", repository+"/bench@main")
	u.must("go", "mod", "tidy")
	if got := u.must("go", "run", "."); got != "2" {
		t.Errorf("the program prints %s, want 2", got)
	}

	check := user{w: f.workspace()}
	f.check(check.checkSelected(t.Context(), u.shell, "bench"))
	f.check(f.workspace().require("v0.2.0"))
	check.w = f.workspace()
	f.fails(check.checkSelected(t.Context(), u.shell, "bench"), "want v0.2.0")
}

// A commit that is dated before the previous pin has a lower version.
func TestPinAfterClockWentBack(t *testing.T) {
	f := newFixture(t)
	f.check(f.pin())
	f.write("base/code.go", "package base\nconst Old = 2\n")
	f.write("mid/new.go", "package mid\n")
	f.must("git", "add", "--all")
	fixture{t, f.with("GIT_COMMITTER_DATE=@1000000000 +0000")}.must("git", "commit", "--message=Change")
	f.pinCommits()
	if got := f.installed(); got != "2" {
		t.Errorf("the program prints %s, want 2", got)
	}
}

func TestPinAfterRebase(t *testing.T) {
	f := newFixture(t)
	f.check(f.pin())
	f.must("git", "rebase", "--root", "--signoff")
	f.fails(f.checkPins(), "not an ancestor of HEAD")
	f.check(f.pin())
	f.check(f.checkPins())
	f.installed()
}

func TestPinAfterRelease(t *testing.T) {
	f := newFixture(t)
	f.check(f.pin())
	f.check(f.workspace().require("v0.2.0"))
	f.commit()
	for _, m := range f.workspace().modules {
		f.must("git", "tag", "--annotate", "--message=release", m.dir+"/v0.2.0")
	}
	f.check(f.checkPins())

	f.write("mid/more.go", "package mid\n")
	f.commit()
	f.check(f.pin())
	versions := f.workspace().versions()
	if base, mid := versions[repository+"/base"], versions[repository+"/mid"]; base != "v0.2.0" || !strings.HasPrefix(mid, "v0.2.1-0.") {
		t.Errorf("got base %s and mid %s, want v0.2.0 and a pseudo-version after it", base, mid)
	}
	f.installed()
}

func TestPinContinuesAfterFailedCommit(t *testing.T) {
	f := newFixture(t)
	f.fails(fixture{t, f.with("GIT_AUTHOR_NAME=")}.pin(), "git commit")
	f.check(f.pin())
	f.check(f.checkPins())
}

func TestPinRejectsCycle(t *testing.T) {
	f := newFixture(t)
	f.module("base", "mid")
	f.commit()
	f.fails(f.pin(), "cycle")
}

// The fixture turns off all downloads.
func TestWorkspacesBuildWithStalePins(t *testing.T) {
	f := newFixture(t)
	f.check(f.pin())
	ctx, tmp := t.Context(), t.TempDir()

	// A new API, a new requirement of a pinned module, and one of a module that has no pin.
	f.write("base/new.go", "package base\nconst New = 1\n")
	f.write("mid/new.go", "package mid\nimport (\n\""+repository+"/base\"\n_ \""+repository+"/bench\"\n)\nconst _ = base.New\n")
	f.write("go.work", f.must("git", "show", "HEAD:go.work")+"\nuse ./fresh\n")
	f.module("fresh")
	f.write("base/fresh.go", "package base\nimport _ \""+repository+"/fresh\"\n")
	f.check(f.workspace().tidy(ctx, tmp))
	f.check(f.workspace().checkTidy(ctx, tmp))
	fixture{t, f.with("GOWORK=")}.must("go", "build", "work")

	f.check(os.Remove(filepath.Join(f.dir, "bench/nested/code.go")))
	before := f.must("git", "status", "--porcelain")
	s, err := f.workspace().clone(ctx, tmp)
	f.check(err)
	f.check(f.workspace().copyChanges(ctx, s))
	clone := fixture{t, s}
	if got := clone.must("git", "diff", "--name-status", "HEAD~"); !strings.Contains(got, "A\tbase/new.go") || !strings.Contains(got, "D\tbench/nested/code.go") {
		t.Errorf("the clone has these changes, want the new and the deleted files too:\n%s", got)
	}
	clone.fails(clone.checkPins(), "never been pinned")
	clone.check(clone.pin())
	clone.installed()
	if after := f.must("git", "status", "--porcelain"); after != before {
		t.Errorf("the status of the repository changed from\n%s\nto\n%s", before, after)
	}
}

func TestStandaloneChecksTests(t *testing.T) {
	f := newFixture(t)
	f.write("base/new.go", "package base\nimport \"errors\"\nfunc New[T any](T) error { return errors.New(\"\") }\n")
	check := func(imports, statement string) error {
		f.write("mid/code_test.go", "//go:build long\n\npackage mid\nimport \""+repository+"/"+imports+"\"\nfunc _() { "+statement+" }\n")
		w := f.workspace()
		w.modules = slices.DeleteFunc(w.modules, func(m member) bool { return m.dir == "app" || !w.released(m) }) // it is slow to link
		return w.standalone(t.Context(), t.TempDir())
	}
	f.check(check("base", "_ = base.New(1)"))
	f.fails(check("base", "_ = base.Missing"), "mid: the tests do not compile")
	f.fails(check("unrequired", ""), "mid: the tests do not compile")
}

func TestTidyCheckFindsSecondVersion(t *testing.T) {
	f := newFixture(t)
	f.check(f.pin())
	f.module("mid", "base")
	f.fails(f.workspace().checkTidy(t.Context(), t.TempDir()), "mid/go.mod")
}

func TestLinkCacheHidesPrivatePaths(t *testing.T) {
	from, to := fixture{t, shell{dir: t.TempDir()}}, t.TempDir()
	shared := map[string]bool{"host/ours/a": false, "host/theirs/a": true, "other/a": true}
	for name := range shared {
		from.write(name, "")
	}
	from.check(linkCache(from.dir, to, "host/ours"))
	for name, want := range shared {
		if _, err := os.Stat(filepath.Join(to, name)); (err == nil) != want {
			t.Errorf("%s: got error %v, want shared = %t", name, err, want)
		}
	}
	from.check(removeAll(to))
	for name := range shared {
		_, err := os.Stat(filepath.Join(from.dir, name))
		from.check(err)
	}
}

func TestDependenciesHaveOneVersion(t *testing.T) {
	f := newFixture(t)
	require := func(dir, version string) {
		f.write(dir+"/go.mod", f.must("git", "show", "HEAD:"+dir+"/go.mod")+"\nrequire example.com/library "+version+"\n")
	}
	require("base", "v1.0.0")
	require("examples/one", "v1.0.0")
	f.check(f.workspace().checkDependencies())
	require("examples/one", "v1.1.0")
	f.fails(f.workspace().checkTidy(t.Context(), t.TempDir()), "examples/one requires example.com/library v1.1.0, but base requires v1.0.0")
}
