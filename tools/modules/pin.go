package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"
	"time"

	"golang.org/x/mod/modfile"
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
	fmt.Printf("%s\nPush this unchanged: a rebase or a squash invalidates the pins.\n", log)
	// The commits are dated a second apart. Wait for the clock, so that the next one is newer.
	time.Sleep(min(time.Until(after.time.Add(time.Second)), 10*time.Second))
	return nil
}

// pin replaces each stale pin, with commits that are dated no earlier than earliest.
//
// A go.mod cannot name the commit that contains it, so a pinned module's own go.mod has the previous
// pins. They are usually harmless, and one commit is enough: see [workspace.staleRequirement].
// Otherwise the next commit pins that module again.
func (w workspace) pin(ctx context.Context, s shell, earliest time.Time) error {
	changes, err := s.git(ctx, "status", "--porcelain", "--untracked-files=normal")
	if err != nil {
		return err
	}
	if changes != "" {
		return errors.New("the working tree has changes, and a pin can only name a commit: commit or remove what git status shows")
	}
	if err := w.checkCycles(); err != nil {
		return err
	}
	versions := w.versions()
	for {
		pins, err := w.stalePins(ctx, s, versions)
		if err != nil {
			return err
		}
		var dirs []string
		for _, p := range pins {
			if versions[p.path()], err = headVersion(ctx, s, p.member); err != nil {
				return err
			}
			dirs = append(dirs, p.dir)
		}
		if err := w.setVersions(versions); err != nil {
			return err
		}
		if err := s.commitAll(ctx, earliest, pinMessage(dirs)); err != nil {
			// Leave a clean tree, so that the next attempt can continue.
			_, undo := s.git(context.WithoutCancel(ctx), "checkout", "HEAD", "--", "*go.mod", "*go.work")
			return errors.Join(err, undo)
		}
		if len(pins) == 0 {
			return nil
		}
	}
}

func pinMessage(dirs []string) string {
	subject := "Pin " + strings.Join(dirs, ", ")
	if len(dirs) == 0 || len(subject) > 72 {
		subject = "Update the pins"
	}
	return subject + "\n\ngo install and go get use the commits that the go.mod files require."
}

// checkCycles fails if modules require each other in a cycle.
func (w workspace) checkCycles() error {
	versions := w.versions()
	left := slices.DeleteFunc(slices.Clone(w.modules), func(m member) bool { return versions[m.path()] == "" })
	for len(left) > 0 {
		var blocked []member
		var dirs []string
		for _, m := range left {
			if slices.ContainsFunc(left, m.requires) {
				blocked, dirs = append(blocked, m), append(dirs, m.dir)
			}
		}
		if len(blocked) == len(left) {
			return fmt.Errorf("cannot pin %s: their requirements form a cycle; remove the import that closes it, and run make tidy", strings.Join(dirs, ", "))
		}
		left = blocked
	}
	return nil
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

type stalePin struct {
	member
	reason string
}

// stalePins returns the modules whose versions do not give users the code of HEAD.
func (w workspace) stalePins(ctx context.Context, s shell, versions map[string]string) ([]stalePin, error) {
	var pins []stalePin
	for _, m := range w.modules {
		if versions[m.path()] == "" {
			continue
		}
		reason, err := w.stale(ctx, s, m, versions)
		if err != nil {
			return nil, err
		}
		if reason != "" {
			pins = append(pins, stalePin{m, reason})
		}
	}
	return pins, nil
}

// stale returns the reason why m's version does not give users the code of HEAD, or "" if it does.
func (w workspace) stale(ctx context.Context, s shell, m member, versions map[string]string) (string, error) {
	pinned, missing, err := resolve(ctx, s, m, versions[m.path()])
	if err != nil || missing != "" {
		return missing, err
	}

	// Nested modules are not part of m.
	nested, err := s.git(ctx, "ls-files", m.dir+"/*/go.mod")
	if err != nil {
		return "", err
	}
	args := []string{"diff", "--name-only", pinned.hash, "HEAD", "--", m.dir, ":(exclude)" + m.dir + "/go.mod"}
	for name := range strings.FieldsSeq(nested) {
		args = append(args, ":(exclude)"+path.Dir(name))
	}
	changed, err := s.git(ctx, args...)
	if err != nil {
		return "", err
	}
	if changed != "" {
		first, _, _ := strings.Cut(changed, "\n")
		return "the module has changed since then, for example " + first, nil
	}

	then, err := memberAt(ctx, s, m.dir, pinned.hash)
	if err != nil {
		return "", err
	}
	now, err := memberAt(ctx, s, m.dir, "HEAD")
	if err != nil {
		return "", err
	}
	for _, other := range w.modules {
		if !then.requires(other) || !now.requires(other) {
			continue
		}
		if reason, err := w.staleRequirement(ctx, s, then, other, versions[other.path()]); err != nil || reason != "" {
			return reason, err
		}
	}
	w.setRequirements(then, versions)
	w.setRequirements(now, versions)
	if !bytes.Equal(modfile.Format(then.file.Syntax), modfile.Format(now.file.Syntax)) {
		return "its go.mod has changed since then", nil
	}
	return "", nil
}

// staleRequirement returns the reason why the version of other that the pinned module requires could
// harm users, or "" if it cannot.
//
// A user gets some module at HEAD, whose go.mod has the current pins. The go command selects the
// highest version that any go.mod requires, so the current pin wins over an older one, provided that
// the go.mod at HEAD lists it. It lists only the modules whose packages it needs.
func (w workspace) staleRequirement(ctx context.Context, s shell, pinned, other member, current string) (string, error) {
	version := pinned.required(other)
	if version == current {
		return "", nil
	}
	requires := fmt.Sprintf("it requires %s %s", other.dir, version)
	if _, missing, err := resolve(ctx, s, other, version); err != nil || missing != "" {
		return requires + ": " + missing, err
	}
	if semver.Compare(version, current) > 0 {
		return requires + ", which would win over the pin", nil
	}
	for _, m := range w.modules {
		if w.released(m) && m.requires(pinned) && !m.requires(other) {
			return requires + ", which users of " + m.dir + " would get", nil
		}
	}
	return "", nil
}

// resolve returns the commit of a version of m, or else the reason why HEAD's history lacks it.
func resolve(ctx context.Context, s shell, m member, version string) (c commit, missing string, err error) {
	if module.IsZeroPseudoVersion(version) {
		return commit{}, "it has never been pinned", nil
	}
	revision, missing := "refs/tags/"+m.dir+"/"+version, "there is no such tag in the history of HEAD"
	if hash, err := module.PseudoVersionRev(version); err == nil {
		revision, missing = hash, "the commit is not an ancestor of HEAD, as after a rebase"
	}
	if c, err = s.lookup(ctx, revision); err != nil {
		return commit{}, missing, ctx.Err()
	}
	ahead, err := s.git(ctx, "rev-list", "--max-count=1", "HEAD.."+c.hash)
	if err != nil || ahead != "" {
		return commit{}, missing, err
	}
	if date, err := module.PseudoVersionTime(version); err == nil && !date.Equal(c.time) {
		return commit{}, "the commit has another date", nil
	}
	return c, "", nil
}

// memberAt returns the module in dir at a revision.
func memberAt(ctx context.Context, s shell, dir, revision string) (member, error) {
	name := revision + ":" + dir + "/go.mod"
	text, err := s.git(ctx, "cat-file", "blob", name)
	if err != nil {
		return member{}, err
	}
	file, err := modfile.Parse(name, []byte(text), nil)
	return member{dir, file}, err
}

// checkPins fails unless every pin gives users the code of HEAD.
func (w workspace) checkPins(ctx context.Context, s shell) error {
	var problems []string
	if err := w.checkVersions(); err != nil {
		problems = append(problems, err.Error())
	}
	versions := w.versions()
	pins, err := w.stalePins(ctx, s, versions)
	if err != nil {
		return err
	}
	for _, p := range pins {
		problems = append(problems, fmt.Sprintf("%s %s: %s", p.dir, versions[p.path()], p.reason))
	}
	if len(problems) == 0 {
		return nil
	}
	return fmt.Errorf("the pins are stale, so go install and go get would fail or use old code:\n\t%s\nrun make pin on main, and push the result without a rebase",
		strings.Join(problems, "\n\t"))
}
