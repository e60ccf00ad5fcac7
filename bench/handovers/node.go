//go:build unix

package main

import (
	"errors"
	"os"
	"os/signal"
	"path/filepath"
	"runtime/trace"
	"slices"
	"strconv"
	"syscall"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/app"
)

// tracesIn is the environment variable that names a node's trace directory.
const tracesIn = "HANDOVERS_DIR"

// partial is the suffix of a trace file that is still being written.
const partial = ".partial"

// runNode runs keyval, starting a trace at one signal and ending it at the next.
func runNode(dir string) {
	id := os.Args[slices.Index(os.Args, "-id")+1]
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, syscall.SIGUSR1)
	err := os.WriteFile(pidOf(dir, id), []byte(strconv.Itoa(os.Getpid())), 0o600)
	go func() {
		for err == nil {
			<-signals
			err = write(filepath.Join(dir, id+".trace"), signals)
		}
		panic(err) // otherwise the parent would keep waiting
	}()
	app.Main(app.Builtin())
}

// write writes a trace until the next signal.
func write(name string, until <-chan os.Signal) error {
	f, err := os.Create(name + partial)
	if err != nil {
		return err
	}
	if err := trace.Start(f); err != nil {
		return errors.Join(err, f.Close())
	}
	<-until
	trace.Stop()
	return errors.Join(f.Close(), os.Rename(name+partial, name))
}

func pidOf(dir, id string) string { return filepath.Join(dir, id+".pid") }

// begin starts tracing on the nodes; end stops it and waits for the complete traces.
func begin(dir string, nodes []string) error { return toggle(dir, nodes, partial) }
func end(dir string, nodes []string) error   { return toggle(dir, nodes, "") }

func toggle(dir string, nodes []string, makes string) error {
	for _, id := range nodes {
		text, err := os.ReadFile(pidOf(dir, id))
		if err != nil {
			return err
		}
		pid, err := strconv.Atoi(string(text))
		if err != nil {
			return err
		}
		if err := syscall.Kill(pid, syscall.SIGUSR1); err != nil {
			return err
		}
	}
	for _, id := range nodes {
		for deadline := time.Now().Add(time.Minute); ; time.Sleep(time.Millisecond) {
			_, err := os.Stat(filepath.Join(dir, id+".trace"+makes))
			if err == nil {
				break
			}
			if time.Now().After(deadline) {
				return err
			}
		}
	}
	return nil
}
