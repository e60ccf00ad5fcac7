package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
)

// A shell runs commands in a directory.
type shell struct {
	dir string
	env []string
}

func (w workspace) shell() shell { return shell{w.root, os.Environ()} }

func (s shell) in(dir string) shell { return shell{dir, s.env} }

func (s shell) with(env ...string) shell { return shell{s.dir, slices.Concat(s.env, env)} }

// without removes the variables that start with one of the prefixes.
func (s shell) without(prefixes ...string) shell {
	return shell{s.dir, slices.DeleteFunc(slices.Clone(s.env), func(v string) bool {
		return slices.ContainsFunc(prefixes, func(prefix string) bool { return strings.HasPrefix(v, prefix) })
	})}
}

func (s shell) command(ctx context.Context, name string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, name, args...)
	cmd.Dir, cmd.Env = s.dir, slices.Concat(s.env, []string{"PWD=" + s.dir})
	return cmd
}

func (s shell) run(ctx context.Context, name string, args ...string) (string, error) {
	return output(s.command(ctx, name, args...))
}

func (s shell) git(ctx context.Context, args ...string) (string, error) {
	return s.run(ctx, "git", args...)
}

// output returns cmd's standard output, or an error with all that it printed.
func output(cmd *exec.Cmd) (string, error) {
	var stderr strings.Builder
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%s: %w\n%s%s", strings.Join(cmd.Args, " "), err, out, &stderr)
	}
	return strings.TrimSpace(string(out)), nil
}

// repositoryVariables select a repository. Git sets them for hooks.
var repositoryVariables = []string{"GIT_DIR=", "GIT_WORK_TREE=", "GIT_INDEX_FILE=", "GIT_COMMON_DIR=", "GIT_OBJECT_DIRECTORY="}

// clone makes a repository in tmp whose branch main is the workspace's HEAD. It has the history
// and the tags of that commit, and nothing else. The returned shell ignores the user's git
// configuration, and fetches from the clone whatever is requested from keyval's URL.
func (w workspace) clone(ctx context.Context, tmp string) (shell, error) {
	dir, config := filepath.Join(tmp, "keyval"), filepath.Join(tmp, "gitconfig")
	s := w.shell().in(tmp).without(repositoryVariables...)
	if _, err := s.git(ctx, "init", "--quiet", "--template=", "--initial-branch=main", dir); err != nil {
		return shell{}, err
	}
	s = s.in(dir)
	if _, err := s.git(ctx, "fetch", "--quiet", "--no-auto-gc", "--update-head-ok", "--update-shallow", w.root, "HEAD:refs/heads/main"); err != nil {
		return shell{}, err
	}
	text := fmt.Sprintf("[url %q]\n\tinsteadOf = https://%s\n[user]\n\tname = keyval\n\temail = keyval@example.com\n[gc]\n\tauto = 0\n",
		fileURL(dir), repository)
	if err := os.WriteFile(config, []byte(text), 0o600); err != nil {
		return shell{}, err
	}
	s = s.without("GIT_CONFIG").with("GIT_CONFIG_NOSYSTEM=1", "GIT_CONFIG_GLOBAL="+config)
	_, err := s.git(ctx, "reset", "--quiet", "--hard")
	return s, err
}
