package cli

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

	"github.com/forkbikash/keyval/apps/keyval/internal/base/cmdline"
	"github.com/forkbikash/keyval/apps/keyval/internal/base/sizing"
	"github.com/forkbikash/keyval/apps/keyval/internal/disk/datadir"
	"github.com/forkbikash/keyval/apps/keyval/internal/server"
	"github.com/forkbikash/keyval/apps/keyval/internal/server/timerslack"
)

// nodeCommands returns keyval DIR and keyval serve DIR. They share their flags, which are thus accepted
// both before and after "serve".
func (p program) nodeCommands(flags *server.Flags) (root, serve *cmdline.Command) {
	var showVersion bool
	version := &cmdline.Setting{Name: "version", NoEnv: true, Parse: cmdline.Bool(&showVersion)}
	readArgs := func(c *cmdline.Call) ([]string, error) {
		args, err := nodeArgs(c)
		if err := version.Resolve(c.Getenv); err != nil || showVersion {
			return nil, err
		}
		return args, err
	}
	run := func(ctx context.Context, c *cmdline.Call) error {
		if showVersion {
			_, err := fmt.Fprintln(p.Stdout, p.versionLine())
			return err
		}
		return p.serveNode(ctx, c, flags)
	}
	root = &cmdline.Command{
		Args: "[flags] DIR", Summary: "run a node with the data directory DIR", SeeHelp: "keyval serve -h",
		Flags: append(flags.Settings(), version), ResolvesFlags: true, ReadArgs: readArgs, Run: run,
	}
	serve = &cmdline.Command{
		Name: "serve", Args: "[flags] DIR", Summary: "same as above; keyval serve -h lists the flags", Layout: flags.Help,
		Flags: flags.Settings(), ResolvesFlags: true, ReadArgs: readArgs, Run: run,
	}
	return root, serve
}

func (p program) serveNode(ctx context.Context, c *cmdline.Call, flags *server.Flags) error {
	bare := c.Command.Name == "" && len(c.Command.GivenFlags()) == 0
	cfg, err := flags.Config(p.Getenv)
	if err != nil {
		return err
	}
	if cfg.Dir, err = p.DataDir(c.Args); err != nil {
		return err
	}
	if cfg.Dir == "" && !cfg.InMemory() {
		if bare { // plain "keyval": the user probably wants help
			_, _ = io.WriteString(p.Stderr, shortHelp+"\n")
		}
		return cmdline.Usagef("no data directory: use keyval [flags] DIR, or -inmem for an in-memory node; see keyval serve -h")
	}
	if err := cfg.CheckDir(); err != nil {
		return err
	}
	_, stderr := p.outputs.standard(cfg)
	return p.runNode(ctx, cfg, stderr)
}

// runNode runs a node that logs to logs.
func (p program) runNode(ctx context.Context, cfg server.Config, logs io.Writer) error {
	if err := p.CheckVariables(); err != nil {
		return err
	}
	cfg.Version, cfg.Systemd = p.Version, server.NotifySocket(p.Getenv("NOTIFY_SOCKET"))
	p.warn(cfg, logs)
	stdout, stderr := p.outputs.standard(cfg)
	if p.Restartable {
		defer sizing.PaceNode()()
		timerslack.Relax()
		ownLoggers(cfg.Logger(logs))
		ownOutputs(stderr)
		crashBySignal()
		cmdline.IgnoreHangupWithoutTerminal()
		if cfg.AuditFile() != "" {
			cfg.ReopenAudit = cmdline.Hangups()
		}
	}
	return p.serve(ctx, cfg, p.plugs, stdout, logs)
}

// warn logs a warning for each setting that has no effect.
func (p program) warn(cfg server.Config, logs io.Writer) {
	log := cfg.Logger(logs)
	for name, meant := range p.MisspelledVariables() {
		log.Warn("ignoring unknown environment variable", "name", name, "did_you_mean", meant)
	}
	if cfg.InMemory() && cfg.Dir != "" {
		log.Warn("an in-memory node writes nothing: the data directory is not used", "dir", cfg.Dir)
	}
	if cfg.InMemory() && cfg.LogGuard != "" {
		log.Warn("an in-memory node has no log on disk: -log-guard has no effect", "log_guard", cfg.LogGuard)
	}
}

// nodeArgs applies the flags after the data directory, and returns the directory, if there is one.
// It reports a misspelled command before any other mistake.
func nodeArgs(c *cmdline.Call) ([]string, error) {
	args, err := cmdline.OneArg("data directory")(c)
	if len(c.Words) == 0 {
		return nil, err
	}
	root, given := c.Root(), c.Command.GivenFlags()
	switch dir, forNode := c.Words[0], slices.ContainsFunc(given, isNodeFlag); {
	case dir == "":
		return nil, cmdline.Usagef("the data directory is an empty string: specify a directory")
	case c.Command != root: // the argument of serve can only be a directory
	case isDir(dir, cmdline.IsAlias(dir), len(c.Words) > 1):
	case !forNode || len(args) > 1 || resemblesCommand(root, dir):
		return nil, unknownCommand(root, dir, err == nil && (forNode || len(given) == 0 && suggestCommand(root, dir) == ""))
	}
	return args, err
}

// isNodeFlag reports whether a flag shows the intent to run a node. Client commands share the others.
func isNodeFlag(f *cmdline.Setting) bool { return f.Name != "consistency" && f.Name != "metrics-addr" }

// resemblesCommand reports whether word is more likely a mistyped command than a new data directory.
func resemblesCommand(root *cmdline.Command, word string) bool {
	isSubcommand := func(group *cmdline.Command) bool {
		sub := group.Subcommand(word)
		return sub != nil && !sub.Hidden
	}
	return suggestCommand(root, word) != "" || cmdline.IsAlias(word) || slices.ContainsFunc(root.Subcommands, isSubcommand)
}

// suggestCommand returns " (did you mean X?)" for the command that word is or misspells, or "".
func suggestCommand(root *cmdline.Command, word string) string {
	commands := root.SubcommandWords()
	if root.Subcommand(word) != nil && !slices.Contains(commands, word) { // hidden, or an alias
		commands = append(commands, word)
	}
	return cmdline.SuggestCommand(word, commands)
}

// synonyms are words that users try for a command. Unlike those of [cmdline.IsAlias], they remain
// valid names of a new data directory.
var synonyms = map[string]string{"undo": "revert", "rollback": "revert", "snapshot": "backup"}

// unknownCommand returns the error for a word that is neither a command nor a data directory.
// mayBeDir reports whether the rest of the command line would suit a node.
func unknownCommand(root *cmdline.Command, word string, mayBeDir bool) error {
	meant := suggestCommand(root, word)
	if name := synonyms[word]; name != "" {
		meant = " (did you mean " + name + "?)"
	}
	if info, err := os.Stat(word); err == nil && info.IsDir() {
		return cmdline.Usagef("unknown command %q%s; to serve the directory of that name, use ./%s", word, meant, word)
	}
	if slices.Contains([]string{"stop", "shutdown", "quit", "kill", "restart"}, word) {
		return cmdline.Usagef("unknown command %q; to stop a node, press Ctrl-C in its terminal, send it SIGTERM, or stop its service", word)
	}
	if mayBeDir {
		return cmdline.Usagef("unknown command %q%s; see keyval -h, or use ./%s to start a node in a new data directory", word, meant, word)
	}
	return cmdline.Usagef("unknown command %q%s; see keyval -h", word, meant)
}

// isDir reports whether a bare argument means a directory rather than a command. A name that other
// programs use for a command counts only if it is a data directory, or an empty directory with no
// arguments after it.
func isDir(arg string, isCommandElsewhere, more bool) bool {
	if strings.ContainsAny(arg, `/\`) || arg[0] == '.' || arg[0] == '~' {
		return true
	}
	entries, err := os.ReadDir(arg)
	if !isCommandElsewhere || datadir.IsDataDir(arg) {
		return err == nil || errors.Is(err, fs.ErrPermission)
	}
	return err == nil && len(entries) == 0 && !more
}

// crashBySignal makes a panic on any goroutine end the process with SIGABRT. Go's default exit code
// for a panic is 2, the same as for a usage error, so systemd would not restart the node
// (RestartPreventExitStatus in deploy/package/keyval.service). Log stores and hashicorp/raft panic on disk
// failures.
func crashBySignal() {
	if os.Getenv("GOTRACEBACK") != "crash" { // a user who sets this wants the core dump
		disableCoreDumps()
	}
	debug.SetTraceback("crash")
}
