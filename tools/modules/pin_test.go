package main

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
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
	work := "go 1.27.0\nuse (\n./app\n./base\n./bench\n./bench/nested // unreleased\n./examples/one // unreleased\n./mid\n)\nreplace (\n"
	for _, dir := range []string{"base", "bench", "mid"} {
		work += repository + "/" + dir + " v0.1.0 => ./" + dir + "\n"
	}
	f.write("go.work", work+")\n")
	f.module("base")
	f.module("bench", "base")
	f.module("mid", "base")
	f.module("bench/nested", "bench")
	f.module("examples/one", "mid")
	f.module("app", "base", "mid")
	f.write("app/code.go", "package main\nimport (\n\""+repository+"/base\"\n_ \""+repository+"/mid\"\n\"fmt\"\n)\nfunc main() { fmt.Print(base.Old) }\n")
	f.write("base/code.go", "package base\nconst Old = 1\n")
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
	mod, code := "module "+repository+"/"+dir+"\ngo 1.27.0\n", "package "+filepath.Base(dir)+"\n"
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
	f.must("git", "commit", "--message=Change")
}

func (f fixture) workspace() workspace {
	f.t.Helper()
	w, err := readWorkspace(f.dir)
	f.check(err)
	return w
}

func (f fixture) script(args ...string) error {
	script, err := filepath.Abs("../scripts/pin.sh")
	if err == nil {
		_, err = f.run(f.t.Context(), "sh", append([]string{script}, args...)...)
	}
	return err
}

func (f fixture) pin() error       { return f.script() }
func (f fixture) checkPins() error { return f.script("-check") }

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
	f.fails(f.checkPins(), "v0.1.0 is not in the history of HEAD")
	f.must("git", "checkout", "--detach")
	f.check(f.pin())
	f.check(f.checkPins())

	pinned := f.must("git", "rev-parse", "HEAD")
	f.check(f.pin())
	if head := f.must("git", "rev-parse", "HEAD"); head != pinned {
		t.Error("pin committed although the pins were current")
	}

	f.write("bench/nested/more.go", "package nested\n")
	f.fails(f.pin(), "a pin can only name a commit")
	f.commit()
	f.check(f.checkPins())

	f.write("base/code.go", "package base\nconst Old = 2\n")
	f.commit()
	f.fails(f.checkPins(), "base/code.go has changed since")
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
	f.check(f.pin())
	if got := f.installed(); got != "2" {
		t.Errorf("the program prints %s, want 2", got)
	}

	f.write("mid/go.mod", f.must("git", "show", "HEAD:mid/go.mod")+"\nretract v0.0.1\n")
	f.commit()
	f.fails(f.checkPins(), "mid/go.mod has changed")
}

// The module bench needs only a package of mid that does not import base, and so does not list base.
// A program that gets bench can still import the rest of mid, and then gets base at the previous pin.
func TestInstallFindsUnlistedModule(t *testing.T) {
	f := newFixture(t)
	f.module("bench", "mid")
	f.write("bench/code.go", "package bench\nimport _ \""+repository+"/mid/leaf\"\n")
	f.write("mid/leaf/code.go", "package leaf\n")
	f.commit()
	f.check(f.pin())
	f.write("base/new.go", "package base\n")
	f.commit()
	f.check(f.pin())

	u := user{shell: f.user().shell, w: f.workspace()}
	check := func(dir string) error {
		source := "package user\nimport _ \"" + repository + "/" + dir + "\"\nimport _ \"" + repository + "/mid\"\n"
		s, err := u.newModule(t.Context(), dir, map[string]string{"user.go": source}, dir)
		f.check(err)
		return u.checkSelected(t.Context(), s, dir)
	}
	f.check(check("mid"))
	f.fails(check("bench"), "the go command selects "+repository+"/base")
}

func TestPinAfterRebase(t *testing.T) {
	f := newFixture(t)
	f.check(f.pin())
	f.must("git", "rebase", "--root", "--signoff")
	f.fails(f.checkPins(), "not in the history of HEAD")
	f.check(f.pin())
	f.check(f.checkPins())
	f.installed()
}

func TestPinAfterRelease(t *testing.T) {
	f := newFixture(t)
	f.check(f.pin())
	f.check(f.script("v0.2.0"))
	f.commit()
	for _, m := range f.workspace().modules {
		f.must("git", "tag", "--annotate", "--message=release", m.dir+"/v0.2.0")
	}
	f.check(f.checkPins())

	f.write("mid/more.go", "package mid\n")
	f.commit()
	f.check(f.pin())
	if pin := f.workspace().pin(); !strings.HasPrefix(pin, "v0.2.1-0.") {
		t.Errorf("got the pin %s, want a pseudo-version after v0.2.0", pin)
	}
	f.installed()
}

// The fixture turns off all downloads.
func TestWorkspacesBuildWithStalePins(t *testing.T) {
	f := newFixture(t)
	f.check(f.pin())
	ctx, tmp := t.Context(), t.TempDir()

	// A new API, and a new requirement.
	f.write("base/new.go", "package base\nconst New = 1\n")
	f.write("mid/new.go", "package mid\nimport (\n\""+repository+"/base\"\n_ \""+repository+"/bench\"\n)\nconst _ = base.New\n")
	f.check(f.workspace().tidy(ctx, tmp))
	f.check(f.script("-same"))
	f.check(f.workspace().checkTidy(ctx, tmp))
	fixture{t, f.with("GOWORK=")}.must("go", "build", "work")
}

func TestStandaloneChecksTests(t *testing.T) {
	f := newFixture(t)
	f.write("base/new.go", "package base\nimport \"errors\"\nfunc New[T any](T) error { return errors.New(\"\") }\n")
	check := func(imports, statement string) error {
		f.write("mid/code_test.go", "//go:build long\n\npackage mid\nimport \""+repository+"/"+imports+"\"\nfunc _() { "+statement+" }\n")
		w := f.workspace()
		w.modules = slices.DeleteFunc(w.modules, func(m member) bool { return m.dir != "base" && m.dir != "mid" }) // a program is slow to link
		return w.standalone(t.Context(), t.TempDir())
	}
	f.check(check("base", "_ = base.New(1)"))
	f.fails(check("base", "_ = base.Missing"), "mid: a package or its tests do not compile")
	f.fails(check("unrequired", ""), "mid: a package or its tests do not compile")
}

func TestTidyCheckFindsSecondVersion(t *testing.T) {
	f := newFixture(t)
	f.check(f.pin())
	f.module("mid", "base")
	f.fails(f.workspace().checkTidy(t.Context(), t.TempDir()), "mid requires "+repository+"/base v0.1.0")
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
