package app

import (
	"cmp"
	"context"
	"io"
	"os"
	"os/signal"

	"github.com/forkbikash/keyval/apps/keyval/internal/base/cmdline"
	"github.com/forkbikash/keyval/apps/keyval/internal/base/sizing"
	"github.com/forkbikash/keyval/apps/keyval/internal/cli"
	"github.com/forkbikash/keyval/apps/keyval/internal/server"
	"github.com/forkbikash/keyval/apps/keyval/plugs"
)

// Plugs is the table of pluggable backends that a node can use.
type Plugs = plugs.Table

// Builtin returns the backends that ship with keyval. The caller may add to them.
func Builtin() Plugs { return plugs.Builtin() }

// Main runs the program with the process's arguments, and then exits. It handles signals, and a node also sets
// the default loggers, the memory limit and the pace of the garbage collector.
func Main(p Plugs) {
	ctx, stop := signal.NotifyContext(context.Background(), cmdline.StopSignals()...)
	context.AfterFunc(ctx, stop) // so that a second signal kills a shutdown that hangs
	main := process(os.Stdout, os.Stderr)
	main.Restartable = true
	sizing.Own()
	sizing.DelayCollections()
	os.Exit(cli.Run(ctx, main, p, os.Args)) //nolint:revive // Main acts as main, also in programs with custom backends
}

// Run runs the program until it finishes or ctx is done, and returns its exit code. args[0] is the
// program name. Unlike [Main], Run leaves the settings of the process alone, and can be called repeatedly and
// concurrently. To embed a node, package embedded is simpler and smaller.
func Run(ctx context.Context, p Plugs, args []string, stdout, stderr io.Writer) int {
	return cli.Run(ctx, process(stdout, stderr), p, args)
}

func process(stdout, stderr io.Writer) cmdline.Process {
	return cmdline.Process{Stdin: os.Stdin, Stdout: stdout, Stderr: stderr, Getenv: os.Getenv, Environ: os.Environ, Version: cmp.Or(version, server.ModuleVersion())}
}

// version is set by the linker in release builds. `go install` does not need it.
var version string
