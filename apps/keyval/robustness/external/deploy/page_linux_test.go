//go:build long

package deploy

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
)

// A reader follows docs/kubernetes.md and docs/helm.md. Without a control plane, it has a kubectl that
// implements only what the manifests' commands need.
type reader struct {
	c      *cluster
	plane  *controlPlane
	dir    string // where the files are
	backup batchv1.CronJob
	doomed []string          // claims to delete with their pods
	said   string            // output of the last command
	vars   map[string]string // of the shell

	repair   corev1.Pod // repair.yaml
	repaired string     // its log
}

func (r *reader) blocks(heading, language string) []string {
	r.c.t.Helper()
	return codeBlocks(r.c.t, heading, language)
}

func (r *reader) block(heading, language string) string { return r.blocks(heading, language)[0] }

func (r *reader) save(name, text string) {
	r.c.t.Helper()
	if err := os.WriteFile(filepath.Join(r.dir, name), []byte(text), 0o600); err != nil {
		r.c.t.Fatal(err)
	}
}

// follow runs the commands below a heading.
func (r *reader) follow(heading string) {
	r.c.t.Helper()
	for _, block := range r.blocks(heading, "bash") {
		for line := range strings.Lines(block) {
			line = strings.TrimSuffix(strings.TrimSpace(line), " &&") // a failure ends the test anyway
			if want, is := strings.CutPrefix(line, "# => "); is {
				pattern := strings.ReplaceAll(regexp.QuoteMeta(want), `\.\.\.`, "(?s:.*)")
				if !regexp.MustCompile("^" + pattern + "$").MatchString(strings.TrimSpace(r.said)) {
					r.c.t.Errorf("got %q, want %q", r.said, want)
				}
				continue
			}
			r.must(line)
		}
	}
}

// must runs a line that has to succeed, and returns its output.
func (r *reader) must(line string) string {
	r.c.t.Helper()
	if err := r.run(line); err != nil {
		r.c.t.Fatalf("%s: %v", line, err)
	}
	return r.said
}

// run runs one line, which may read from a file or a pipe, and write to a file.
func (r *reader) run(line string) (err error) {
	if r.plane != nil {
		r.said, err = r.plane.shell(line)
		return err
	}
	line, to, writes := strings.Cut(os.Expand(line, func(name string) string { return r.vars[name] }), " > ")
	line, from, reads := strings.Cut(line, " < ")
	var input []byte
	if reads {
		if input, err = os.ReadFile(filepath.Join(r.dir, from)); err != nil {
			return err
		}
	}
	if first, rest, piped := strings.Cut(line, " | "); piped {
		if err := r.run(first); err != nil {
			return err
		}
		line, input = rest, []byte(r.said)
	}
	words := strings.Fields(line)
	if words[0] == "kubectl" {
		r.said, err = r.kubectl(string(input), words[1:]...)
	} else {
		r.said, err = r.local(words[0], words[1:]...)
	}
	if err == nil && writes {
		err = os.WriteFile(filepath.Join(r.dir, to), []byte(r.said), 0o600)
	}
	return err
}

// local runs a program on the reader's machine.
func (r *reader) local(program string, args ...string) (string, error) {
	if program == "keyval" {
		program = r.c.binary
	}
	cmd := exec.Command(program, args...)
	cmd.Dir = r.dir
	out, err := cmd.Output()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		err = fmt.Errorf("%w: %s", err, exit.Stderr)
	}
	return string(out), err
}

func (r *reader) kubectl(input string, words ...string) (string, error) {
	last := words[len(words)-1]
	switch strings.Join(words[:2], " ") {
	case "create namespace", "config set-context", "create configmap", "wait job/keyval-backup-now", "wait pod", "wait pod/" + r.repair.Name: // the simulation is synchronous
	case "apply -f":
		var err error
		r.repaired, err = r.c.runPod(r.repair.Name, r.repair.Spec)
		return "", err
	case "logs " + r.repair.Name:
		return r.repaired, nil
	case "apply -k":
		r.c.apply()
	case "rollout restart":
		r.c.update()
	case "rollout status":
		r.c.awaitReady(r.c.running()...)
	case "scale statefulset/keyval":
		replicas, err := strconv.Atoi(strings.TrimPrefix(last, "--replicas="))
		if err != nil {
			return "", err
		}
		return "", r.c.scale(replicas)
	case "create secret":
		name, file, _ := strings.Cut(strings.TrimPrefix(last, "--from-file="), "=")
		text, err := os.ReadFile(filepath.Join(r.dir, file))
		r.c.secrets[words[3]] = map[string]string{name: string(text)}
		return "", err
	case "delete secret":
		delete(r.c.secrets, words[2])
	case "delete pvc":
		r.doomed = append(r.doomed, slices.DeleteFunc(words[2:], func(w string) bool { return w[0] == '-' })...)
		return "", r.deleteUnused()
	case "delete pod":
		if last == r.repair.Name {
			break
		}
		i := slices.IndexFunc(r.c.running(), func(p *pod) bool { return p.name == last })
		r.c.replace(i, r.c.newHost(), slices.Contains(r.doomed, "data-"+last))
		r.doomed = nil
	case "create job":
		r.c.names.put(service, r.c.running()[0].ip)
		return r.c.runPod(last+"-x7k2p", r.backup.Spec.JobTemplate.Spec.Template.Spec)
	default:
		if words[0] != "exec" {
			return "", errors.New("the tests do not know this command")
		}
		at := slices.Index(words, "--")
		i := slices.IndexFunc(r.c.running(), func(p *pod) bool { return p.name == words[at-1] })
		return r.c.running()[i].exec(context.Background(), input, words[at+1:]...)
	}
	return "", nil
}

// deleteUnused deletes the claims that no pod has.
func (r *reader) deleteUnused() error {
	var err error
	r.doomed = slices.DeleteFunc(r.doomed, func(claim string) bool {
		if slices.ContainsFunc(r.c.running(), func(p *pod) bool { return strings.HasSuffix(claim, "-"+p.name) }) {
			return false
		}
		err = errors.Join(err, os.RemoveAll(r.c.volume(claim)))
		return true
	})
	return err
}

// scale starts pods, or stops the last ones.
func (c *cluster) scale(replicas int) error {
	for i := len(c.running()); i < replicas; i++ {
		c.start(i, c.newHost())
	}
	for _, p := range slices.Backward(c.running()[replicas:]) {
		if err := p.terminate(); err != nil {
			return fmt.Errorf("%s: %w", p.name, err)
		}
		c.mu.Lock()
		c.pods = c.pods[:len(c.pods)-1]
		c.mu.Unlock()
		c.remove(p)
	}
	return nil
}

// runPod runs the containers of a pod to completion, and returns the output of the last.
func (c *cluster) runPod(name string, spec corev1.PodSpec) (said string, err error) {
	volumes, err := c.volumes(name, spec)
	if err != nil {
		return "", err
	}
	for _, one := range slices.Concat(spec.InitContainers, spec.Containers) {
		p := &pod{name: name, spec: spec, root: filepath.Join(c.dir, name), ip: []byte{10, 244, 0, c.newHost()}}
		p.spec.Containers = []corev1.Container{one}
		if err := c.prepare(p, volumes); err != nil {
			return "", err
		}
		said, err = p.exec(context.Background(), "", p.arguments()...)
		p.remove()
		if err != nil {
			return "", fmt.Errorf("container %s: %w", one.Name, err)
		}
	}
	return said, nil
}

// checkBackups checks that the job's backup is complete, and that the newest ones are kept.
func (r *reader) checkBackups() {
	t := r.c.t
	t.Helper()
	dir := r.c.volume("keyval-backups")
	made, err := filepath.Glob(filepath.Join(dir, "*"))
	made = slices.DeleteFunc(made, func(name string) bool { return filepath.Base(name) == "lost+found" })
	if err != nil || len(made) != 1 {
		t.Fatalf("got the backups %q, %v", made, err)
	}
	if out, err := exec.Command(r.c.binary, "backup", "verify", made[0]).CombinedOutput(); err != nil {
		t.Errorf("%v: %s", err, out)
	}
	backup, err := os.ReadFile(made[0])
	if err != nil {
		t.Fatal(err)
	}
	for i := range 20 {
		old := filepath.Join(dir, fmt.Sprintf("keyval-backup-%d.backup", i))
		if err := errors.Join(os.WriteFile(old, backup, 0o644), os.Chtimes(old, time.Time{}, time.Now().Add(-time.Hour))); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := r.kubectl("", "create", "job", "--from=cronjob/keyval-backup", "keyval-backup-again"); err != nil {
		t.Fatal(err)
	}
	left, err := filepath.Glob(filepath.Join(dir, "keyval-backup-*"))
	if err != nil || len(left) != 14 || !slices.Contains(left, made[0]) {
		t.Errorf("of the backups there are %q, %v, want the newest 14", left, err)
	}
}
