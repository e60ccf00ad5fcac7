package app

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"runtime/debug"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/forkbikash/keyval/apps/keyval/cmdline"
	"github.com/forkbikash/keyval/apps/keyval/datadir"
	"github.com/forkbikash/keyval/apps/keyval/server"
)

// serveCommand is keyval DIR, and keyval serve DIR.
func (p program) serveCommand(c *cli.Context, flags *server.Flags) error {
	if c.Bool("version") {
		_, err := fmt.Fprintln(p.Stdout, versionLine())
		return err
	}
	return p.serveNode(c, flags, c.Args().Slice())
}

func (p program) serveNode(c *cli.Context, flags *server.Flags, args []string) error {
	// Before the flags, so that a misspelt command is what is complained of.
	if err := p.checkArgs(c, args); err != nil {
		return err
	}
	cfg, err := flags.Config(p.Getenv)
	if err != nil {
		return err
	}
	if cfg.Dir, err = p.DataDir(args); err != nil {
		return err
	}
	if cfg.Dir == "" && !cfg.InMemory() {
		if c.Command.Name != "serve" && c.NumFlags() == 0 { // just keyval, to see what it does
			_, _ = fmt.Fprintln(p.Stderr, help())
		}
		return cmdline.Usagef("no data directory: use keyval [flags] DIR, or -inmem for an in-memory node; see keyval serve -h")
	}
	if err := cfg.CheckDir(); err != nil {
		return err
	}
	return p.runNode(c.Context, cfg, p.Stderr)
}

// runNode runs a node that logs to logs.
func (p program) runNode(ctx context.Context, cfg server.Config, logs io.Writer) error {
	cfg.Version = buildVersion()
	p.warn(cfg, logs)
	if p.Restartable {
		crashBySignal()
		if cfg.AuditFile() != "" {
			cfg.ReopenAudit = cmdline.Hangups()
		}
	}
	return p.serve(ctx, cfg, p.plugs, p.Stdout, logs)
}

// warn tells of what was given and has no effect.
func (p program) warn(cfg server.Config, logs io.Writer) {
	log := cfg.Logger(logs)
	for name, meant := range p.Misspelt() {
		log.Warn("ignoring unknown environment variable", "name", name, "did_you_mean", meant)
	}
	if cfg.InMemory() && cfg.Dir != "" {
		log.Warn("an in-memory node writes nothing: the data directory is not used", "dir", cfg.Dir)
	}
	if cfg.InMemory() && cfg.LogGuard != "" {
		log.Warn("an in-memory node has no log on disk: -log-guard has no effect", "log_guard", cfg.LogGuard)
	}
}

// checkArgs makes sure that there is at most a data directory.
func (p program) checkArgs(c *cli.Context, args []string) error {
	if len(args) == 0 {
		return nil
	}
	dir := args[0]
	if dir == "" {
		return cmdline.Usagef("the data directory is an empty string: specify a directory")
	}
	// After serve a word can only be a directory.
	commands := []string{"-version"}
	for _, cmd := range c.App.Commands {
		if !cmd.Hidden {
			commands = append(commands, cmd.Name)
		}
	}
	if c.Command.Name != "serve" && !isDir(dir, cmdline.IsElsewhere(dir), len(args) > 1) {
		return cmdline.Usagef("unknown command %q%s; to serve a directory of that name, use ./%s", dir, cmdline.CommandMeant(dir, commands), dir)
	}
	return cmdline.NoMoreArgs(c, "data directory")
}

// isDir says whether a bare argument is meant as a directory, not as a command. Where another
// program has a command of that name, only a data directory is, or an empty one by itself.
func isDir(arg string, isCommandElsewhere, more bool) bool {
	if strings.ContainsAny(arg, `/\`) || arg[0] == '.' || arg[0] == '~' {
		return true
	}
	entries, err := os.ReadDir(arg)
	if !isCommandElsewhere || datadir.Marked(arg) {
		return err == nil || errors.Is(err, fs.ErrPermission)
	}
	return err == nil && len(entries) == 0 && !more
}

// firstCommands are those of the first release. All others came later, when a data
// directory of that name may have been served for a while, with keyval NAME.
var firstCommands = []string{
	"serve", "help", "log", "recover", "cert", "get", "put", "del", "list", "txn", "watch", "export", "import",
	"lease", "lock", "elect", "status", "members", "bench", "completion", completeName,
}

// preferNodes has a later command that is given nothing serve the data directory of its
// name, if the current one has such.
func (p program) preferNodes(commands []*cli.Command, flags *server.Flags) {
	for _, cmd := range commands {
		if cmd.Name == etcdName && p.isEtcd {
			continue
		}
		if slices.Contains(firstCommands, cmd.Name) {
			continue
		}
		run := cmd.Action
		cmd.Action = func(c *cli.Context) error {
			if c.NArg() > 0 || c.NumFlags() > 0 || !datadir.Marked(cmd.Name) {
				return run(c)
			}
			if cfg, err := flags.Config(p.Getenv); err == nil { // else serveNode tells
				cfg.Logger(p.Stderr).Warn("keyval "+cmd.Name+" is now a command, but still serves the directory of that name: use ./"+cmd.Name+" instead", "dir", cmd.Name)
			}
			return p.serveNode(c, flags, []string{cmd.Name})
		}
	}
}

// crashBySignal has a panic end the process by SIGABRT, whichever goroutine it is on.
// Go's own exit code for it is 2, which is also that of a mistake in the flags: systemd
// would leave the node down (RestartPreventExitStatus in scripts/keyval.service).
// Log stores and hashicorp/raft panic when the disk fails them.
func crashBySignal() {
	if os.Getenv("GOTRACEBACK") != "crash" { // who says that wants to have the memory
		leaveNoCore()
	}
	debug.SetTraceback("crash")
}
