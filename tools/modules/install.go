package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"strings"
	"time"
)

// repository is the prefix of all module paths, and keyval's URL.
const repository = "github.com/forkbikash/keyval"

// imported lists the directories of the modules that users import.
var imported = []string{
	"apps/keyval", "bench", "client", "core", "logstore", "rafttransport", "storage", "storage/sqlitestore", "transport",
}

// pin returns the version at which the modules require each other.
func (w workspace) pin() string {
	for _, r := range w.work.Replace {
		if strings.HasPrefix(r.Old.Path, repository+"/") {
			return r.Old.Version
		}
	}
	return ""
}

// A user has Go, and reaches keyval only through its git URL.
type user struct {
	shell
	clone shell
	w     workspace // of the clone
}

// checkInstall does what new users do once HEAD is published as main.
func (w workspace) checkInstall(ctx context.Context, tmp string) error {
	clone, err := w.clone(ctx, tmp)
	if err != nil {
		return err
	}
	if w, err = readWorkspace(clone.dir); err != nil {
		return err
	}
	s, err := userShell(ctx, tmp, clone)
	if err != nil {
		return err
	}
	u := user{s, clone, w}
	for _, step := range []struct {
		name string
		do   func(context.Context) error
	}{
		{"go install " + repository + "/apps/keyval@main", func(ctx context.Context) error { return u.install(ctx, "apps/keyval") }},
		{"go install " + repository + "/apps/keyval-sqlite@main", func(ctx context.Context) error { return u.install(ctx, "apps/keyval-sqlite", "-log-store=sqlite") }},
		{"go get and go mod tidy, for " + strings.Join(imported, ", "), u.getEach},
		{"a custom backend in another module, as a node and in the benchmark table", u.customBackend},
	} {
		start := time.Now()
		if err := step.do(ctx); err != nil {
			return fmt.Errorf("%s: %w", step.name, err)
		}
		fmt.Printf("ok   %s (%.0fs)\n", step.name, time.Since(start).Seconds())
	}
	return nil
}

func userShell(ctx context.Context, tmp string, clone shell) (shell, error) {
	s := clone.in(tmp).without("KEYVAL_").with("GOWORK=off")
	out, err := s.run(ctx, "go", "env", "-json", "GOMODCACHE", "GOFLAGS", "GOPRIVATE", "GONOPROXY", "GONOSUMDB")
	if err != nil {
		return shell{}, err
	}
	var ambient map[string]string
	if err := json.Unmarshal([]byte(out), &ambient); err != nil {
		return shell{}, err
	}
	// The go command also tries the prefixes of a package's path as modules.
	owner := path.Dir(repository)
	cache := filepath.Join(tmp, "mod")
	if err := linkCache(ambient["GOMODCACHE"], cache, owner, "cache/download/"+owner, "cache/vcs"); err != nil {
		return shell{}, err
	}
	for _, name := range []string{"GOPRIVATE", "GONOPROXY", "GONOSUMDB"} {
		s = s.with(name + "=" + strings.TrimPrefix(ambient[name]+","+owner, ","))
	}
	return s.with(
		"GOBIN="+filepath.Join(tmp, "bin"),
		"GOMODCACHE="+cache,
		// -trimpath shares the build cache with builds whose modules are in another directory.
		"GOFLAGS="+ambient["GOFLAGS"]+" -trimpath",
		"CGO_ENABLED=0",
	), nil
}

// linkCache fills the directory to with links to all that is in from, except for the private
// paths. A module cache made this way shares third-party modules with the user's cache, but
// neither sees nor leaves versions and clones of keyval, which could hide a failure.
func linkCache(from, to string, private ...string) error {
	if err := os.MkdirAll(to, 0o700); err != nil {
		return err
	}
	entries, err := os.ReadDir(from)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	for _, entry := range entries {
		var below []string
		hidden := false
		for _, p := range private {
			hidden = hidden || p == entry.Name()
			if rest, ok := strings.CutPrefix(p, entry.Name()+"/"); ok {
				below = append(below, rest)
			}
		}
		from, to := filepath.Join(from, entry.Name()), filepath.Join(to, entry.Name())
		switch {
		case hidden:
			continue
		case len(below) > 0:
			err = linkCache(from, to, below...)
		default:
			err = os.Symlink(from, to)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// removeAll removes dir, including the read-only directories of a module cache. It does not
// follow links.
func removeAll(dir string) error {
	err := filepath.WalkDir(dir, func(name string, entry fs.DirEntry, err error) error {
		if err != nil || !entry.IsDir() {
			return err
		}
		return os.Chmod(name, 0o700)
	})
	return errors.Join(err, os.RemoveAll(dir))
}

// install installs the program in dir, and runs it as a node with the flags.
func (u user) install(ctx context.Context, dir string, flags ...string) error {
	if _, err := u.run(ctx, "go", "install", repository+"/"+dir+"@main"); err != nil {
		return err
	}
	program := filepath.Join(u.dir, "bin", path.Base(dir))

	// Without a linker flag, the version must come from debug.ReadBuildInfo.
	want := u.w.pin()
	if dir == "apps/keyval" {
		var err error
		if want, err = u.run(ctx, "go", "list", "-m", "-f", "{{.Version}}", repository+"/"+dir+"@main"); err != nil {
			return err
		}
	}
	got, err := u.run(ctx, program, "-version")
	if err != nil {
		return err
	}
	if !strings.Contains(got, want) {
		return fmt.Errorf("-version prints %q, want version %s", got, want)
	}
	return u.runNode(ctx, program, flags...)
}

// getEach imports all packages of each module, from a new module that gets only that one.
// The code equals that of the workspace, so it is enough to resolve the imports.
func (u user) getEach(ctx context.Context) error {
	for _, dir := range imported {
		packages, err := u.in(u.clone.dir).with("GOWORK=").run(ctx, "go", "list", "-find", "-f",
			`{{if and .GoFiles (ne .Name "main")}}{{.ImportPath}}{{end}}`, "./"+dir+"/...")
		if err != nil {
			return err
		}
		source := "package user\n"
		for p := range strings.FieldsSeq(packages) {
			if !strings.Contains(p+"/", "/internal/") {
				source += fmt.Sprintf("import _ %q\n", p)
			}
		}
		s, err := u.newModule(ctx, "uses-"+path.Base(dir), map[string]string{"user.go": source}, dir)
		if err != nil {
			return fmt.Errorf("%s: %w", dir, err)
		}
		if _, err := s.run(ctx, "go", "list", "-deps", "."); err != nil {
			return fmt.Errorf("%s: %w", dir, err)
		}
		if err := u.checkSelected(ctx, s, dir); err != nil {
			return fmt.Errorf("%s: %w", dir, err)
		}
	}
	return nil
}

// checkSelected fails if a module that got only the one in dir has another of ours at an older pin.
func (u user) checkSelected(ctx context.Context, s shell, dir string) error {
	out, err := s.run(ctx, "go", "list", "-m", "-f", "{{.Path}} {{.Version}}", repository+"/...")
	if err != nil {
		return err
	}
	for line := range strings.Lines(out) {
		if f := strings.Fields(line); f[0] != repository+"/"+dir && f[1] != u.w.pin() {
			return fmt.Errorf("the go command selects %s %s, want %s", f[0], f[1], u.w.pin())
		}
	}
	return nil
}

// benchmark puts the store of examples/custom-backend into the table of commit latencies.
const benchmark = `package table

import (
	"testing"

	"example.com/mystore/filelog"
	"github.com/forkbikash/keyval/apps/keyval/app"
	"github.com/forkbikash/keyval/bench"
	"github.com/forkbikash/keyval/logstore"
)

func BenchmarkCommit(b *testing.B) {
	bench.Run(b, app.Plugs{LogStores: map[string]logstore.Opener{"mine": filelog.Open}})
}
`

// inTable matches a table whose last column is the store mine, and starts with a p50 and a p99.
var inTable = regexp.MustCompile(`(?m)^\|.*\| +mine \|\n.*\n\|.*\| +[0-9.]+ / +[0-9.]+[ *]*\|$`)

// customBackend moves the code of examples/custom-backend into a new module. It runs that as a
// node, and measures it.
func (u user) customBackend(ctx context.Context) error {
	const example, name = "examples/custom-backend", "mystore"
	names, err := u.clone.in(filepath.Join(u.clone.dir, example)).git(ctx, "ls-files", "*.go")
	if err != nil {
		return err
	}
	files := map[string]string{"table/table_test.go": benchmark}
	for file := range strings.FieldsSeq(names) {
		data, err := os.ReadFile(filepath.Join(u.clone.dir, example, file))
		if err != nil {
			return err
		}
		files[file] = strings.ReplaceAll(string(data), repository+"/"+example, "example.com/"+name)
	}
	s, err := u.newModule(ctx, name, files, "apps/keyval", "bench")
	if err != nil {
		return err
	}
	if _, err := s.run(ctx, "go", "install", "."); err != nil {
		return err
	}
	if err := u.runNode(ctx, filepath.Join(u.dir, "bin", name), "-log-store=mine"); err != nil {
		return err
	}
	out, err := s.run(ctx, "go", "test", "-C", "table", "-bench", ".", "-short", "-benchtime", "100x")
	if err == nil && !inTable.MatchString(out) {
		return fmt.Errorf("go test -bench prints no table with results for the store mine:\n%s", out)
	}
	return err
}

// newModule makes the module example.com/NAME of the files, which gets our modules in dirs.
func (u user) newModule(ctx context.Context, name string, files map[string]string, dirs ...string) (shell, error) {
	s := u.in(filepath.Join(u.dir, name))
	for file, text := range files {
		file = filepath.Join(s.dir, file)
		if err := errors.Join(os.MkdirAll(filepath.Dir(file), 0o700), os.WriteFile(file, []byte(text), 0o600)); err != nil {
			return shell{}, err
		}
	}
	get := []string{"get"}
	for _, dir := range dirs {
		get = append(get, repository+"/"+dir+"@main")
	}
	for _, args := range [][]string{{"mod", "init", "example.com/" + name}, get, {"mod", "tidy"}} {
		if _, err := s.run(ctx, "go", args...); err != nil {
			return shell{}, err
		}
	}
	return s, nil
}

// runNode starts a node, and writes and reads a key with the same program.
func (u user) runNode(ctx context.Context, program string, flags ...string) (err error) {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Minute)
	defer cancel()
	haddr, raddr, err := freeAddrs()
	if err != nil {
		return err
	}
	s := u.with("KEYVAL_LOGIN=" + program + ".login")
	node := s.command(ctx, program, append(flags, "-id=node0", "-haddr="+haddr, "-raddr="+raddr, program+".data")...)
	var log strings.Builder
	node.Stdout, node.Stderr = &log, &log
	if err := node.Start(); err != nil {
		return err
	}
	exited := make(chan error, 1)
	go func() {
		exited <- node.Wait()
		cancel()
	}()
	defer func() {
		cancel()
		if exit := <-exited; err != nil {
			err = fmt.Errorf("%w\nthe node (%v) logged:\n%s", err, exit, &log)
		}
	}()

	// The command fails at once until the node listens.
	for {
		_, err := s.run(ctx, program, "put", "-endpoints="+haddr, "user1", "batman")
		if err == nil {
			break
		}
		select {
		case <-ctx.Done():
			return err
		case <-time.After(100 * time.Millisecond):
		}
	}
	got, err := s.run(ctx, program, "get", "-endpoints="+haddr, "user1")
	if err == nil && got != "batman" {
		return fmt.Errorf("get prints %q, want batman", got)
	}
	return err
}

func freeAddrs() (a, b string, err error) {
	var addrs [2]string
	for i := range addrs {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			return "", "", err
		}
		defer l.Close()
		addrs[i] = l.Addr().String()
	}
	return addrs[0], addrs[1], nil
}

func fileURL(dir string) string {
	path := filepath.ToSlash(dir)
	if !strings.HasPrefix(path, "/") {
		path = "/" + path
	}
	return "file://" + path
}
