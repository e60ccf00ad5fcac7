package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"golang.org/x/mod/modfile"
)

type member struct {
	dir  string // relative to the workspace root, with slashes
	file *modfile.File
}

func (m member) path() string { return m.file.Module.Mod.Path }

type workspace struct {
	root    string
	work    *modfile.WorkFile
	modules []member
}

// findWorkspace reads the go.work in the working directory or the nearest one
// above it.
func findWorkspace() (workspace, error) {
	root, err := os.Getwd()
	if err != nil {
		return workspace{}, err
	}
	for {
		_, err := os.Stat(filepath.Join(root, "go.work"))
		if err == nil {
			return readWorkspace(root)
		}
		if parent := filepath.Dir(root); errors.Is(err, os.ErrNotExist) && parent != root {
			root = parent
			continue
		}
		return workspace{}, err
	}
}

func readWorkspace(root string) (workspace, error) {
	name := filepath.Join(root, "go.work")
	data, err := os.ReadFile(name)
	if err != nil {
		return workspace{}, err
	}
	work, err := modfile.ParseWork(name, data, nil)
	if err != nil {
		return workspace{}, err
	}
	w := workspace{root: root, work: work}
	for _, use := range work.Use {
		m, err := readMember(root, filepath.FromSlash(use.Path))
		if err != nil {
			return workspace{}, err
		}
		w.modules = append(w.modules, m)
	}
	return w, nil
}

func readMember(root, dir string) (member, error) {
	name := filepath.Join(root, dir, "go.mod")
	data, err := os.ReadFile(name)
	if err != nil {
		return member{}, err
	}
	file, err := modfile.Parse(name, data, nil)
	if err != nil {
		return member{}, err
	}
	if len(file.Replace) > 0 {
		return member{}, fmt.Errorf("%s: has a replace directive, which makes go install reject the module", name)
	}
	return member{filepath.ToSlash(filepath.Clean(dir)), file}, nil
}

// outside writes to dir a copy of m's go.mod and go.sum in which the other modules are
// replaced by their directories. It returns the path to pass to -modfile.
func (w workspace) outside(dir string, m member) (string, error) {
	data, err := os.ReadFile(filepath.Join(w.root, m.dir, "go.mod"))
	if err != nil {
		return "", err
	}
	name := filepath.Join(dir, strings.ReplaceAll(m.dir, "/", "-")+".mod")
	file, err := modfile.Parse(name, data, nil)
	if err != nil {
		return "", err
	}
	for _, other := range w.modules {
		if other.path() == m.path() {
			continue
		}
		if err := file.AddReplace(other.path(), "", filepath.Join(w.root, other.dir), ""); err != nil {
			return "", err
		}
	}
	if data, err = file.Format(); err != nil {
		return "", err
	}
	if err := os.WriteFile(name, data, 0o600); err != nil {
		return "", err
	}
	sum, err := os.ReadFile(filepath.Join(w.root, m.dir, "go.sum"))
	if errors.Is(err, os.ErrNotExist) {
		return name, nil
	}
	if err != nil {
		return "", err
	}
	return name, os.WriteFile(sumName(name), sum, 0o600)
}

func sumName(modName string) string { return strings.TrimSuffix(modName, ".mod") + ".sum" }

func (w workspace) standalone(ctx context.Context, tmp string) error {
	return w.each(func(m member) error {
		name, err := w.outside(tmp, m)
		if err != nil {
			return err
		}
		if err := w.goCommand(ctx, m, "build", "-modfile="+name, "-ldflags=-s -w", "-o", os.DevNull, "./..."); err != nil {
			return err
		}
		return typecheckWithTests(ctx, filepath.Join(w.root, m.dir), "./...", []string{"GOWORK=off"}, "-modfile="+name)
	})
}

func (w workspace) checkTidy(ctx context.Context, tmp string) error {
	if err := w.checkDependencies(); err != nil {
		return err
	}
	return w.each(func(m member) error {
		name, err := w.outside(tmp, m)
		if err != nil {
			return err
		}
		if err := w.goCommand(ctx, m, "mod", "tidy", "-diff", "-modfile="+name); err != nil {
			return fmt.Errorf("%w (run make tidy to fix it)", err)
		}
		return nil
	})
}

// checkDependencies fails if two modules require different versions of a dependency. The workspace
// tests only the higher one, and users of the other module would get the lower.
func (w workspace) checkDependencies() error {
	var errs []error
	versions, dirs := map[string]string{}, map[string]string{}
	for _, m := range w.modules {
		for _, r := range m.file.Require {
			path := r.Mod.Path
			if versions[path] == "" {
				versions[path], dirs[path] = r.Mod.Version, m.dir
			} else if versions[path] != r.Mod.Version {
				errs = append(errs, fmt.Errorf("%s requires %s %s, but %s requires %s: write the higher version in both, and run make tidy",
					m.dir, path, r.Mod.Version, dirs[path], versions[path]))
			}
		}
	}
	return errors.Join(errs...)
}

// tidy completes each go.mod and go.sum.
func (w workspace) tidy(ctx context.Context, tmp string) error {
	return w.each(func(m member) error {
		name, err := w.outside(tmp, m)
		if err != nil {
			return err
		}
		if err := w.goCommand(ctx, m, "mod", "tidy", "-modfile="+name); err != nil {
			return err
		}
		data, err := os.ReadFile(name)
		if err != nil {
			return err
		}
		file, err := modfile.Parse(name, data, nil)
		if err != nil {
			return err
		}
		for _, r := range file.Replace {
			if err := file.DropReplace(r.Old.Path, r.Old.Version); err != nil {
				return err
			}
		}
		return w.write(m, file, sumName(name))
	})
}

// write saves file as m's go.mod, and copies sums to its go.sum unless that file is
// missing or empty.
func (w workspace) write(m member, file *modfile.File, sums string) error {
	file.Cleanup()
	data, err := file.Format()
	if err != nil {
		return err
	}
	if err := os.WriteFile(filepath.Join(w.root, m.dir, "go.mod"), data, 0o644); err != nil {
		return err
	}
	data, err = os.ReadFile(sums)
	if errors.Is(err, os.ErrNotExist) || err == nil && len(data) == 0 {
		return nil
	}
	if err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(w.root, m.dir, "go.sum"), data, 0o644)
}

// each calls do for every module, continuing after failures.
func (w workspace) each(do func(member) error) error {
	var errs []error
	for _, m := range w.modules {
		err := do(m)
		if err != nil {
			err = fmt.Errorf("%s: %w", m.dir, err)
			fmt.Println("FAIL", m.dir)
		} else {
			fmt.Println("ok  ", m.dir)
		}
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}

// goCommand runs the go command in m's directory, outside the workspace.
func (w workspace) goCommand(ctx context.Context, m member, args ...string) error {
	cmd := exec.CommandContext(ctx, "go", args...)
	cmd.Dir = filepath.Join(w.root, m.dir)
	cmd.Env = append(os.Environ(), "GOWORK=off")
	cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr
	if err := cmd.Run(); err != nil {
		return fmt.Errorf("go %s: %w", strings.Join(args, " "), err)
	}
	return nil
}
