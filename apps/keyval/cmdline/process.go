package cmdline

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/urfave/cli/v2"
)

// Process is what a run of the command line reaches outside itself.
type Process struct {
	Stdin          io.Reader
	Stdout, Stderr io.Writer
	Getenv         func(string) string
	Environ        func() []string
	Variables      []string // of the environment, that the program reads
	Version        string   // of the program
	// Restartable says that the operating system's process is this run and nothing else:
	// started with the same arguments, it would do the same.
	Restartable bool
}

// NewApp returns a command line without commands, for [Process.Run].
func (p Process) NewApp() *cli.App {
	return &cli.App{
		Name:            "keyval",
		Writer:          p.Stdout,
		ErrWriter:       p.Stderr,
		HideHelp:        true, // what it prints is ours
		HideVersion:     true,
		HideHelpCommand: true,
		ExitErrHandler:  func(*cli.Context, error) {}, // Run prints the error, main exits
	}
}

// Run runs a command line until it ends or ctx does. It prints the error, if there is
// one, and returns the exit code. args[0] is the program's name.
func (p Process) Run(ctx context.Context, app *cli.App, args []string) int {
	err := app.RunContext(ctx, args)
	if err == nil {
		return 0
	}
	exit := ExitError{Code: ExitFailure, Err: err}
	if errors.As(err, &exit) && exit.Err == nil {
		return exit.Code
	}
	// Joined errors come on lines of their own; whoever reads a log wants one.
	_, _ = fmt.Fprintf(p.Stderr, "keyval: %s\n", strings.ReplaceAll(err.Error(), "\n", "; "))
	return exit.Code
}

// Say prints a line.
func (p Process) Say(format string, args ...any) {
	_, _ = fmt.Fprintf(p.Stdout, format+"\n", args...) // who does not listen loses nothing
}

// DataDir is the directory in args, else in the environment, else "".
func (p Process) DataDir(args []string) (string, error) {
	dir := p.Getenv(DirVariable)
	if len(args) > 0 {
		dir = args[0]
	}
	// A shell expands this, a service manager does not; a directory of the name ~
	// is what nobody wants.
	if rest, ok := strings.CutPrefix(dir, "~"); ok && (rest == "" || os.IsPathSeparator(rest[0])) {
		home, err := os.UserHomeDir()
		if err != nil {
			return "", Usagef("data directory %s: %w", dir, err)
		}
		return filepath.Join(home, rest), nil
	}
	return dir, nil
}

// StopSignals are those that the program ends orderly on. SIGHUP comes when its
// terminal goes, unless it was started with nohup.
func StopSignals() []os.Signal {
	all := []os.Signal{os.Interrupt, syscall.SIGTERM}
	if !signal.Ignored(syscall.SIGHUP) {
		all = append(all, syscall.SIGHUP)
	}
	return all
}

// Hangups returns SIGHUP as it comes, which ends nothing from now on: programs that rotate logs
// send it.
func Hangups() <-chan os.Signal {
	signal.Reset(syscall.SIGHUP)
	hangups := make(chan os.Signal, 1)
	signal.Notify(hangups, syscall.SIGHUP)
	return hangups
}

// Exit codes of every command. Some have others beside them.
const (
	ExitFailure = 1
	ExitUsage   = 2 // the user is to mend the command line
)

// An ExitError ends the program with its code. Without an error it says nothing.
type ExitError struct {
	Code int
	Err  error
}

func (e ExitError) Error() string {
	if e.Err == nil {
		return fmt.Sprintf("exit code %d", e.Code)
	}
	return e.Err.Error()
}

func (e ExitError) Unwrap() error { return e.Err }

// Usagef is an error that the user is to mend on the command line.
func Usagef(format string, args ...any) error {
	return ExitError{Code: ExitUsage, Err: fmt.Errorf(format, args...)}
}
