package clientcmd

import (
	"bufio"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/forkbikash/keyval/apps/keyval/childprocess"
	"github.com/forkbikash/keyval/apps/keyval/cmdline"
	"github.com/forkbikash/keyval/apps/keyval/plugs"
	"github.com/forkbikash/keyval/client"
)

// A command talks to a cluster that runs. Each has a file of its own, and its
// place in groups; everything else, such as its help, follows from these
// fields.
type command struct {
	name string // has two words if the command is one of a group, such as "lease grant"
	// args is what stands after the flags, such as "KEY [VALUE]". The last may be
	// repeated, with "...": what follows the arguments that are needed is then taken
	// as it is, flags too. Where "[--]" is among them, it is left in its place.
	args     string
	does     string // in the program's help, in a few words
	about    string // the rest, in the command's own
	formats  []format
	settings []*cmdline.Setting
	anyNodes bool // the endpoints may belong to different clusters
	logsIn   bool // it is not for whoever has logged in already
	run      func(ctx context.Context, s *session) error
	// runsCommand says whether a program of the user's choice is run with these arguments.
	// Where it can, keyval then stands in front of it: see childprocess.Relay.
	runsCommand func(args []string) bool
}

// Commands are those that talk to a cluster, for a program with these plugs.
func Commands(p cmdline.Process, table plugs.Table) []*cli.Command {
	return program{p, table}.commands()
}

// program is what the commands are part of.
type program struct {
	cmdline.Process
	plugs plugs.Table
}

// session is what a command works with: the cluster, what it is asked for, and
// where the answer goes.
type session struct {
	*client.Client
	plugs     plugs.Table // of this program
	version   string      // the same
	endpoints []string    // URLs, each once
	tls       cmdline.TLS
	given     *tls.Config // what tls makes; nil for the defaults
	timeout   time.Duration
	bounded   bool // timeout was given, and ends watches too
	questions *cmdline.Questions
	loginFile string // empty for the usual one
	logins    []client.Login
	shown     map[string]*client.Login // what loginShown found last, by the endpoints
	give      context.CancelCauseFunc  // ends the command, since nobody is there
	args      []string
	format    format
	stdin     io.Reader
	stdout    *bufio.Writer // flushed at the end
	stderr    io.Writer

	onTerminal bool // stdout is one

	childStdin  io.Reader // what a command that is run reads from
	childStdout io.Writer // and writes to
	front       *childprocess.Front
}

const (
	defaultEndpoint = "localhost:11000" // where a node serves HTTP unless told otherwise
	defaultPatience = "10s"             // an election takes less
)

// command makes a command of the command line.
func (p program) command(cmd *command) *cli.Command {
	s := &session{
		plugs: p.plugs, stdout: bufio.NewWriter(p.Stdout), stderr: p.Stderr, onTerminal: cmdline.IsTerminal(p.Stdout),
		childStdin: p.Stdin, childStdout: p.Stdout, version: p.Version,
	}
	cmd.settings = append(cmd.settings, s.settings(cmd.formats)...)
	c := &cli.Command{
		Name: cmd.name, Usage: cmd.does, ArgsUsage: cmd.args, HideHelp: true,
		Action: func(c *cli.Context) error { return p.run(c, cmd, s) },
		// The help texts of all commands would take most of the time in which keyval starts.
		OnUsageError: func(c *cli.Context, err error, isSubcommand bool) error {
			return p.ExplainUsage("keyval "+cmd.name+" -h", cmd.help())(c, err, isSubcommand)
		},
	}
	for _, f := range cmd.settings {
		c.Flags = append(c.Flags, f.Flag())
	}
	return c
}

// settings are the flags that every command has.
func (s *session) settings(formats []format) []*cmdline.Setting {
	all := []*cmdline.Setting{
		{
			Name: "endpoints", Arg: "ADDR,...",
			Usage: "HTTP addresses of some or all nodes of the cluster", Default: defaultEndpoint,
			Parse: endpoints(&s.endpoints),
		},
		{
			Name: "timeout", Arg: "TIME", NoEnv: true,
			Usage: "how long to keep retrying, for example during a leader election; a TIME is in seconds unless it has a unit, as in 500ms", Default: defaultPatience,
			Parse: cmdline.Duration(&s.timeout, time.Millisecond, 24*time.Hour),
		},
	}
	all = append(all, s.tls.Settings()...)
	all = append(all, &cmdline.Setting{
		Name: "login", Arg: "FILE", Shown: "in your configuration directory",
		Usage: "file of logins saved by keyval login; without -endpoints, the latest login selects the cluster",
		Parse: cmdline.Text(&s.loginFile, cmdline.CheckFile),
	})
	if len(formats) > 0 {
		all = slices.Insert(all, 0, formatSetting(&s.format, formats))
	}
	return all
}

func (p program) run(c *cli.Context, cmd *command, s *session) (err error) {
	if err := p.parse(c, cmd, s); err != nil {
		return err
	}
	ctx, cancel := context.WithCancelCause(c.Context)
	defer cancel(nil)
	if p.Restartable && cmd.runsCommand != nil && cmd.runsCommand(s.args) {
		var relayed bool
		if s.front, relayed, err = childprocess.Relay(ctx); relayed {
			return failure(ctx, err)
		}
		go func() { // while it waits for a lock nobody else would notice
			select {
			case <-s.front.Gone():
				cancel(nil)
			case <-ctx.Done():
			}
		}()
	}
	p.warnOfEndpoints()
	s.give, s.bounded = cancel, cmd.flag("-timeout").Given()
	to := way{endpoints: s.endpoints, secure: s.given}
	if !cmd.logsIn {
		if to, err = s.way(ctx, s.endpoints); err != nil {
			return cmdline.Usagef("%s", cause(err))
		}
	}
	if s.Client, err = s.connect(to); err != nil {
		return cmdline.Usagef("%s", cause(err))
	}
	defer s.Close()
	s.stdin = interruptible(ctx, p.Stdin)
	s.questions = p.Ask(s.stdin)
	if !cmd.anyNodes {
		err = s.checkEndpoints(ctx)
	}
	if err == nil {
		err = cmd.run(ctx, s)
	}
	if errors.Is(err, client.ErrUnauthorized) {
		err = unauthorized(cmd, to, err)
	}
	err = orStale(cmd, err, failure(ctx, err))
	if flushed := s.stdout.Flush(); err == nil {
		return flushed
	}
	return err
}

// parse takes all that the command line and the environment say.
func (p program) parse(c *cli.Context, cmd *command, s *session) (err error) {
	if err := misplacedNodeFlag(c, cmd); err != nil {
		return err
	}
	if below := c.Command.Subcommands; cmd.args == "" && len(below) > 0 && c.Args().Present() {
		return cmdline.NoCommandOf(cmd.name, c.Args().First(), below)
	}
	if s.args, err = cmd.parseArgs(c.Args().Slice()); err != nil {
		return err
	}
	for _, f := range cmd.settings {
		if err := f.Resolve(p.Getenv); err != nil {
			return err
		}
	}
	if err := s.useTLS(cmd); err != nil {
		return err
	}
	return s.useLogins(c.Context, cmd)
}

// useTLS reads the certificates that were given. Nodes are asked over HTTPS then, unless
// their address says otherwise.
func (s *session) useTLS(cmd *command) (err error) {
	if s.given, err = s.tls.Config(); err != nil || s.given == nil {
		return err
	}
	for _, name := range []string{"-endpoints", "-compare"} {
		if f := cmd.flag(name); f != nil && f.String() != "" {
			if err := f.Parse(overHTTPS(f.String())); err != nil {
				return err
			}
		}
	}
	return nil
}

// warnOfEndpoints tells of a variable that seems to be meant for the endpoints,
// without which a command would talk to another cluster than is meant.
func (p program) warnOfEndpoints() {
	for name, meant := range p.Misspelt() {
		if meant == cmdline.EndpointsVariable {
			_, _ = fmt.Fprintf(p.Stderr, "keyval: ignoring unknown environment variable %s (did you mean %s?)\n", name, meant)
		}
	}
}

// misplacedNodeFlag refuses what stands before the command: there are the flags of
// a node, which would have no effect.
func misplacedNodeFlag(c *cli.Context, cmd *command) error {
	for _, before := range c.Lineage()[1:] {
		if names := before.LocalFlagNames(); before.Command != nil && len(names) > 0 {
			return cmdline.Usagef("-%s is a node flag, not a flag of %s: see keyval %s -h", names[0], cmd.name, cmd.name)
		}
	}
	return nil
}

// parseArgs checks what stands after the flags. A flag there would be taken for
// what it is not. After "--" everything is taken as it is.
func (cmd *command) parseArgs(args []string) ([]string, error) {
	words := strings.Fields(cmd.args)
	if len(words) == 0 && len(args) > 0 {
		return nil, cmdline.Usagef("%s takes no arguments, got %q; see keyval %s -h", cmd.name, args[0], cmd.name)
	}
	needed := 0
	for _, w := range words {
		if !strings.HasPrefix(w, "[") {
			needed++
		}
	}
	repeated := strings.HasSuffix(cmd.args, "...")
	for i, arg := range args {
		if i > 0 && arg == "--" && i+1 < len(args) && !slices.Contains(words, "[--]") {
			args = slices.Delete(slices.Clone(args), i, i+1)
			break
		}
		if repeated && i >= needed {
			break
		}
		if f := cmd.flag(arg); f != nil && i > 0 {
			if f.Arg != "" && !strings.Contains(arg, "=") && i+1 < len(args) {
				arg += " " + args[i+1]
			}
			return nil, cmdline.Usagef("flags go before %s: put %s before %s, or after -- if it is not a flag", strings.Trim(words[0], "[]"), arg, args[0])
		}
	}
	switch {
	case len(args) > 0 && args[0] == "" && strings.Trim(words[0], "[]") == "KEY":
		return nil, cmdline.Usagef("KEY is an empty string: a key must have at least one byte")
	case len(args) < needed:
		return nil, cmdline.Usagef("%s needs %s: use keyval %s [flags] %s", cmd.name, words[len(args)], cmd.name, cmd.args)
	case len(args) > len(words) && !repeated:
		return nil, cmdline.Usagef("%s takes only %s, got extra arguments: %s", cmd.name, cmd.args, strings.Join(args[len(words):], " "))
	}
	return args, nil
}

// flag is the one that an argument looks like, or nil.
func (cmd *command) flag(arg string) *cmdline.Setting {
	name, dashed := strings.CutPrefix(arg, "-")
	name, _, _ = strings.Cut(strings.TrimPrefix(name, "-"), "=")
	for _, f := range cmd.settings {
		if dashed && f.Name == name {
			return f
		}
	}
	return nil
}
