//go:build linux

package walkthrough

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net"
	"os"
	"regexp"
	"strings"
	"syscall"
	"time"
)

// eachMachine follows "# on " for commands that run on all of threeMachines.
const eachMachine = "each machine"

var threeMachines = []string{"192.168.0.1", "192.168.0.2", "192.168.0.3"}

// nameOf returns the name of a machine's node, such as node1 for 192.168.0.1.
func nameOf(machine string) string { return "node" + strings.TrimPrefix(machine, "192.168.0.") }

func (s *session) runOnEach(c command) error {
	for _, c.machine = range threeMachines {
		if err := s.run(c); err != nil {
			return fmt.Errorf("on %s: %w", c.machine, err)
		}
	}
	return nil
}

var systemPath = regexp.MustCompile(`(^|[\s=>-])(/etc|/var/lib)/keyval`)

// localPaths moves the system's paths in text to a directory that belongs to one machine of this session.
func (s *session) localPaths(machine, text string) string {
	text = strings.ReplaceAll(text, "/usr/share/keyval/", s.root+"/scripts/")
	return systemPath.ReplaceAllString(text, "${1}"+s.homeOf(machine)+"/keyval")
}

var readersHome = regexp.MustCompile(`/home/\w+|/root\b`)

// shownPaths returns a command's output with the data directory and the home directory that its page shows.
func (s *session) shownPaths(c command, output string) string {
	const data = "/var/lib/keyval"
	page := strings.Join(c.want, "\n")
	if strings.Contains(page, data) {
		output = strings.ReplaceAll(output, s.localPaths(c.machine, data), data)
	}
	if home := readersHome.FindString(page); home != "" {
		output = strings.ReplaceAll(output, s.homeOf(c.machine), home)
	}
	return output
}

// unitFiles are the units that the packages install.
var unitFiles = map[string]string{
	"keyval":                      "scripts/keyval.service",
	"keyval-backup":               "deploy/package/keyval-backup.service",
	"keyval-backup.timer":         "deploy/package/keyval-backup.timer",
	"keyval-archive":              "deploy/package/keyval-archive.service",
	"keyval-archive-verify":       "deploy/package/keyval-archive-verify.service",
	"keyval-archive-verify.timer": "deploy/package/keyval-archive-verify.timer",
}

var systemctl = regexp.MustCompile(`^systemctl (start|enable --now|stop|restart) (\S+)$`)

// systemctl does what systemd would with a packaged unit.
func (s *session) systemctl(c command) error {
	m := systemctl.FindStringSubmatch(c.text)
	if m == nil || unitFiles[m[2]] == "" {
		return errors.New("the test knows only systemctl start, enable --now, stop and restart, with a packaged unit")
	}
	verb, name := m[1], m[2]
	u := unit(s.localPaths(c.machine, read(s.t, unitFiles[name])))
	c.text = strings.TrimPrefix(u.value("ExecStart"), "/usr/local/bin/")
	if verb == "stop" || verb == "restart" {
		if n := s.runningOn(c.machine, c.text); n != nil {
			n.signal(syscall.SIGTERM)
			if err := s.ended(n, nil); err != nil {
				return err
			}
		}
	}
	if verb == "stop" || u.value("OnCalendar") != "" || s.runningOn(c.machine, c.text) != nil {
		return nil
	}
	if err := os.MkdirAll(s.localPaths(c.machine, "/var/lib/"+u.value("StateDirectory")), 0o700); err != nil {
		return err
	}
	env, err := u.environment()
	if err != nil {
		return err
	}
	env = append(env, "HOME=/nonexistent") // a service does not have the reader's login
	switch u.value("Type") {
	case "notify":
		return s.startService(c, env)
	case "exec":
		return s.startArchiver(c, env)
	}
	cmd := s.shell(s.t.Context(), c)
	cmd.Env = append(cmd.Env, env...)
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%w: %s", err, out)
	}
	return nil
}

// A unit is the text of a unit file.
type unit string

func (u unit) value(name string) string {
	_, rest, _ := strings.Cut(string(u), "\n"+name+"=")
	value, _, _ := strings.Cut(rest, "\n")
	return value
}

func (u unit) environment() ([]string, error) {
	file, err := os.ReadFile(strings.TrimPrefix(u.value("EnvironmentFile"), "-"))
	if errors.Is(err, os.ErrNotExist) {
		err = nil
	}
	return append(strings.Fields(u.value("Environment")), strings.FieldsFunc(string(file), func(r rune) bool { return r == '\n' })...), err
}

// startService starts a node, and waits for it to notify its service manager. Like systemd, it does not
// wait until the node is ready: a page must do that itself.
func (s *session) startService(c command, env []string) error {
	name := "@keyval-walkthrough-" + rand.Text()
	manager, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: name, Net: "unixgram"})
	if err != nil {
		return err
	}
	defer manager.Close() //nolint:errcheck // read-only
	if err := s.start(c, append(env, "NOTIFY_SOCKET="+name)...); err != nil {
		return err
	}
	s.nodes[len(s.nodes)-1].settled = true
	if err := manager.SetReadDeadline(time.Now().Add(patience)); err != nil {
		return err
	}
	for b := make([]byte, 4096); ; {
		n, err := manager.Read(b)
		switch {
		case err != nil:
			return err
		case string(b[:n]) == "READY=1":
			return nil
		case string(b[:n]) == "STOPPING=1":
			return errors.New("the service failed to start")
		}
	}
}

// startArchiver starts an archiver, and waits until all members know of its first base. A reader is slower.
func (s *session) startArchiver(c command, env []string) error {
	if err := s.start(c, env...); err != nil {
		return err
	}
	s.nodes[len(s.nodes)-1].settled = true
	ctx, cancel := context.WithTimeout(s.t.Context(), patience)
	defer cancel()
	c.text = `until [ "$(keyval status -all -o json | grep -o '"to":' | wc -l)" -ge 3 ]; do sleep 0.1; done`
	cmd := s.shell(ctx, c)
	cmd.Env = append(cmd.Env, env...)
	return cmd.Run()
}

// serviceOn returns the node that runs as a machine's service, or nil.
func (s *session) serviceOn(machine string) *process { return s.runningOn(machine, "keyval serve") }

func (s *session) runningOn(machine, command string) *process {
	for _, n := range s.nodes {
		if n.running() && n.machine == machine && n.text == command {
			return n
		}
	}
	return nil
}
