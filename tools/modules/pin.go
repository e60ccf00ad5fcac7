package main

import (
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"
	"time"

	"golang.org/x/mod/module"
	"golang.org/x/mod/semver"
)

// pinNow pins the modules in the user's repository, and prints the commits.
func (w workspace) pinNow(ctx context.Context) error {
	s := w.shell()
	before, err := s.lookup(ctx, "HEAD")
	if err != nil {
		return err
	}
	if err := w.pin(ctx, s, time.Now()); err != nil {
		return err
	}
	after, err := s.lookup(ctx, "HEAD")
	if err != nil {
		return err
	}
	if after.hash == before.hash {
		fmt.Println("the pins are current")
		return nil
	}
	log, err := s.git(ctx, "log", "--oneline", "--reverse", before.hash+"..")
	if err != nil {
		return err
	}
	fmt.Printf("%s\nPush these commits unchanged: a rebase or a squash invalidates the pins.\n", log)
	// The commits are dated a second apart. Wait for the clock, so that the next one is newer.
	time.Sleep(min(time.Until(after.time.Add(time.Second)), 10*time.Second))
	return nil
}

// pin replaces each stale pin, with commits that are dated no earlier than earliest.
//
// A go.mod cannot name the commit that contains it, and users get the go.mod files of the pinned
// commits, too. So each layer takes a commit: a module is pinned only after its own
// requirements are. Every pinned module then equals the one at HEAD, including its go.mod.
func (w workspace) pin(ctx context.Context, s shell, earliest time.Time) error {
	changes, err := s.git(ctx, "status", "--porcelain", "--untracked-files=normal")
	if err != nil {
		return err
	}
	if changes != "" {
		return errors.New("the working tree has changes, and a pin can only name a commit: commit or remove what git status shows")
	}
	layers, err := w.layers()
	if err != nil {
		return err
	}
	versions := w.versions()
	for _, layer := range layers {
		var dirs []string
		for _, m := range layer {
			reason, err := stale(ctx, s, m, versions[m.path()])
			if err != nil {
				return err
			}
			if reason == "" {
				continue
			}
			if versions[m.path()], err = headVersion(ctx, s, m); err != nil {
				return err
			}
			dirs = append(dirs, m.dir)
		}
		if err := w.setVersions(versions); err != nil {
			return err
		}
		if err := s.commitAll(ctx, earliest, pinMessage(dirs)); err != nil {
			// Leave a clean tree, so that the next attempt can continue.
			_, undo := s.git(context.WithoutCancel(ctx), "checkout", "HEAD", "--", "*go.mod", "*go.work")
			return errors.Join(err, undo)
		}
	}
	return nil
}

func pinMessage(dirs []string) string {
	subject := "Pin " + strings.Join(dirs, ", ")
	if len(dirs) == 0 || len(subject) > 72 {
		subject = "Update the pins"
	}
	return subject + "\n\ngo install and go get use the commits that the go.mod files require."
}

// layers returns the modules that others require. Each requires only those of earlier layers.
func (w workspace) layers() ([][]member, error) {
	versions := w.versions()
	left := slices.DeleteFunc(slices.Clone(w.modules), func(m member) bool { return versions[m.path()] == "" })
	var layers [][]member
	for len(left) > 0 {
		var layer, blocked []member
		for _, m := range left {
			waits := false
			for _, r := range w.requirements(m) {
				waits = waits || slices.ContainsFunc(left, func(other member) bool { return other.path() == r.Mod.Path })
			}
			if waits {
				blocked = append(blocked, m)
			} else {
				layer = append(layer, m)
			}
		}
		if len(layer) == 0 {
			var dirs []string
			for _, m := range blocked {
				dirs = append(dirs, m.dir)
			}
			return nil, fmt.Errorf("cannot pin %s: their requirements form a cycle; remove the import that closes it, and run make tidy", strings.Join(dirs, ", "))
		}
		layers, left = append(layers, layer), blocked
	}
	return layers, nil
}

// headVersion returns the version that the go command gives m at HEAD: a tag of that commit, or
// else a pseudo-version that sorts after all tags in its history.
func headVersion(ctx context.Context, s shell, m member) (string, error) {
	highest := func(filter string) (string, error) {
		tags, err := s.git(ctx, "tag", "--list", "--no-column", filter, m.dir+"/v[01].*")
		best := ""
		for tag := range strings.FieldsSeq(tags) {
			if v := strings.TrimPrefix(tag, m.dir+"/"); semver.Canonical(v) == v && semver.Compare(v, best) > 0 {
				best = v
			}
		}
		return best, err
	}
	if tag, err := highest("--points-at=HEAD"); tag != "" || err != nil {
		return tag, err
	}
	base, err := highest("--merged=HEAD")
	if err != nil {
		return "", err
	}
	head, err := s.lookup(ctx, "HEAD")
	if err != nil {
		return "", err
	}
	return module.PseudoVersion("v0", base, head.time, head.hash[:12]), nil
}

// stale returns the reason why version does not give users the m of HEAD, or "" if it does.
func stale(ctx context.Context, s shell, m member, version string) (string, error) {
	revision, missing := "refs/tags/"+m.dir+"/"+version, "there is no such tag in the history of HEAD"
	if hash, err := module.PseudoVersionRev(version); err == nil {
		revision, missing = hash, "the commit is not an ancestor of HEAD, as after a rebase"
	}
	if module.IsZeroPseudoVersion(version) {
		return "it has never been pinned", nil
	}
	pinned, err := s.lookup(ctx, revision)
	if err != nil {
		return missing, ctx.Err()
	}
	ahead, err := s.git(ctx, "rev-list", "--max-count=1", "HEAD.."+pinned.hash)
	if err != nil || ahead != "" {
		return missing, err
	}
	if date, err := module.PseudoVersionTime(version); err == nil && !date.Equal(pinned.time) {
		return "the commit has another date", nil
	}

	// Nested modules are not part of m.
	nested, err := s.git(ctx, "ls-files", m.dir+"/*/go.mod")
	if err != nil {
		return "", err
	}
	args := []string{"diff", "--name-only", pinned.hash, "HEAD", "--", m.dir}
	for name := range strings.FieldsSeq(nested) {
		args = append(args, ":(exclude)"+path.Dir(name))
	}
	changed, err := s.git(ctx, args...)
	if err != nil || changed == "" {
		return "", err
	}
	first, _, _ := strings.Cut(changed, "\n")
	return "the module has changed since then, for example " + first, nil
}

// checkPins fails unless every pin gives users the code of HEAD.
func (w workspace) checkPins(ctx context.Context, s shell) error {
	var problems []string
	if err := w.checkVersions(); err != nil {
		problems = append(problems, err.Error())
	}
	versions := w.versions()
	for _, m := range w.modules {
		version := versions[m.path()]
		if version == "" {
			continue
		}
		reason, err := stale(ctx, s, m, version)
		if err != nil {
			return err
		}
		if reason != "" {
			problems = append(problems, fmt.Sprintf("%s %s: %s", m.dir, version, reason))
		}
	}
	if len(problems) == 0 {
		return nil
	}
	return fmt.Errorf("the pins are stale, so go install and go get would fail or use old code:\n\t%s\nrun make pin on main, and push its commits without a rebase",
		strings.Join(problems, "\n\t"))
}
