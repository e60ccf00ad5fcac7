package servers

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/lab/fleet"
)

// Processes is a group of programs that keep their files in one directory.
type Processes struct {
	Dir     string
	Running []Process
}

// A Process is the last run of a program.
type Process struct {
	name    string
	command []string
	*fleet.Process
}

// Path returns the path of a file in the group's directory.
func (ps *Processes) Path(name string) string { return filepath.Join(ps.Dir, name) }

// Start adds a program to the group.
func (ps *Processes) Start(name, program string, args ...string) error {
	p, err := fleet.Start(ps.Path(name+".log"), program, args...)
	if err == nil {
		ps.Running = append(ps.Running, Process{name, append([]string{program}, args...), p})
	}
	return err
}

// Restart starts the program at index i again, after it has exited.
func (ps *Processes) Restart(i int) error {
	old := &ps.Running[i]
	p, err := fleet.Start(ps.Path(old.name+".log"), old.command[0], old.command[1:]...)
	if err == nil {
		old.Process = p
	}
	return err
}

// Kill kills all programs.
func (ps *Processes) Kill() {
	for _, p := range slices.Backward(ps.Running) {
		p.Kill()
	}
}

// Exited returns an error with the end of its log if a program has exited.
func (ps *Processes) Exited() error {
	for _, p := range ps.Running {
		select {
		case <-p.Exited:
			log, _ := os.ReadFile(ps.Path(p.name + ".log")) // a missing log is an empty one
			return fmt.Errorf("%s has exited: %s", p.name, bytes.TrimSpace(log[max(0, len(log)-1000):]))
		default:
		}
	}
	return nil
}

// Patience is far more than a busy machine needs.
const Patience = 5 * time.Minute

// Await polls until cond returns nil. It gives up if a program exits.
func (ps *Processes) Await(ctx context.Context, want string, interval time.Duration, cond func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, Patience)
	defer cancel()
	for {
		err := cond(ctx)
		if err == nil {
			return nil
		}
		if exited := ps.Exited(); exited != nil {
			return fmt.Errorf("waiting for %s: %w", want, exited)
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("waiting for %s: %w; last error: %w", want, ctx.Err(), err)
		case <-time.After(interval):
		}
	}
}
