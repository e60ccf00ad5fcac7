package clientcmd

import (
	"bufio"
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/forkbikash/keyval/apps/keyval/internal/base/cmdline"
	"github.com/forkbikash/keyval/apps/keyval/internal/base/shellword"
	"github.com/forkbikash/keyval/apps/keyval/internal/cli/childprocess"
	"github.com/forkbikash/keyval/apps/keyval/internal/cli/tlsflags"
	"github.com/forkbikash/keyval/apps/keyval/plugs"
	"github.com/forkbikash/keyval/client"
	"github.com/forkbikash/keyval/client/api/pinned"
)

// A command is a subcommand that connects to a running cluster. Each is listed in groups;
// everything else, such as its help, is derived from these fields.
type command struct {
	name string // two words for a command in a group, such as "lease grant"
	// args describes the positional arguments, such as "KEY [VALUE]". If the last ends in "...", it
	// can be repeated. COMMAND begins the command line of another program, which is taken literally.
	// If args contains "[--]", a "--" argument is kept.
	args               string
	summary            string   // a few words, for the program's help
	about              string   // the details, for the command's own help
	formats            []format // the first is the default; nil for table and json
	settings           []*cmdline.Setting
	flagAliases        map[string]string // a second name for some of the settings
	aliases            []flagAlias       // built from flagAliases
	checksMembers      bool              // a successful run also retries the members that the login lacks
	allowMixedClusters bool              // the endpoints may belong to different clusters
	skipLogin          bool              // the command does not use a saved login
	service            bool              // outside a terminal, the command survives SIGHUP
	offline            func() bool       // reports whether its flags make the command work without a cluster; may be nil
	run                func(ctx context.Context, s *session) error
	// runsCommand reports whether these arguments make keyval run another program. If so, keyval
	// starts a front process where it can: see childprocess.Relay.
	runsCommand func(args []string) bool
}

// Commands returns the commands that connect to a cluster, for a program with the given backends.
func Commands(p cmdline.Process, table plugs.Table) []*cli.Command {
	return program{p, table}.commands()
}

// program is the program that the commands belong to.
type program struct {
	cmdline.Process
	plugs plugs.Table
}

// session is the state of one command invocation: the client, the arguments and the output.
type session struct {
	*client.Client
	plugs        plugs.Table // this program's backends
	version      string      // likewise
	getenv       func(string) string
	endpoints    []string // distinct URLs
	tls          tlsflags.Flags
	tlsConfig    *tls.Config // built from tls; nil for the defaults
	timeout      time.Duration
	timeoutGiven bool // -timeout was given, so it also applies to watches
	questions    *cmdline.Questions
	loginFile    string // empty for the default file
	logins       []client.Login
	login        *client.Login            // the saved login in use; nil if there is none, or the command has ended it
	token        *pinned.Token            // from the environment; nil if there is none
	emptyToken   bool                     // its variable is set, but empty
	shown        map[string]*client.Login // the last result of loginByCertificate, keyed by endpoints
	cancel       context.CancelCauseFunc  // cancels the command when no node is reachable
	args         []string
	format       format
	stdin        io.Reader
	stdout       *bufio.Writer // flushed at the end
	stderr       io.Writer

	onTerminal bool // stdout is a terminal

	childStdin  io.Reader // standard input of a child process
	childStdout io.Writer // standard output of a child process
	front       *childprocess.Front
}

const (
	defaultEndpoint = "localhost:11000" // a node's default HTTP address
	defaultTimeout  = "10s"             // longer than an election
)

// command converts cmd to a cli.Command.
func (p program) command(cmd *command) *cli.Command {
	s := &session{
		plugs: p.plugs, stdout: bufio.NewWriter(p.Stdout), stderr: p.Stderr, onTerminal: cmdline.IsTerminal(p.Stdout),
		childStdin: p.Stdin, childStdout: p.Stdout, version: p.Version, getenv: p.Getenv,
	}
	if cmd.formats == nil {
		cmd.formats = []format{formatTable, formatJSON}
	}
	cmd.settings = slices.Concat(cmd.settings, []*cmdline.Setting{formatSetting(&s.format, cmd.formats)}, s.connectionSettings())
	c := &cli.Command{
		Name: cmd.name, Usage: cmd.summary, ArgsUsage: cmd.args, HideHelp: true,
		Action:       func(c *cli.Context) error { return p.run(c, cmd, s) },
		OnUsageError: p.explainLazily("keyval "+cmd.name+" -h", cmd.help),
	}
	for _, f := range cmd.settings {
		c.Flags = append(c.Flags, f.Flag())
		if name := cmd.flagAliases[f.Name]; name != "" {
			alias := *f
			alias.Name = name
			cmd.aliases = append(cmd.aliases, flagAlias{&alias, f})
			c.Flags = append(c.Flags, alias.Flag())
		}
	}
	return c
}

// explainLazily is like ExplainUsage. Building the help of all commands would dominate keyval's startup time.
func (p program) explainLazily(ask string, help func() string) cli.OnUsageErrorFunc {
	return func(c *cli.Context, err error, isSubcommand bool) error {
		return p.ExplainUsage(ask, help())(c, err, isSubcommand)
	}
}

// A flagAlias is a second name of a flag. It is a flag of its own, so that errors can use the name
// that the user typed.
type flagAlias struct{ alias, of *cmdline.Setting }

// applyAliases passes the values of aliases on to their flags.
func (cmd *command) applyAliases() error {
	for _, a := range cmd.aliases {
		switch {
		case !a.alias.Given():
		case a.of.Given():
			return cmdline.Usagef("%s and %s are the same flag: give only one", a.of.Label(), a.alias.Label())
		default:
			a.of.Preset(a.alias.Label(), a.alias.String())
		}
	}
	return nil
}

// connectionSettings returns the flags that say how to reach the cluster.
func (s *session) connectionSettings() []*cmdline.Setting {
	all := []*cmdline.Setting{
		{
			Name: "endpoints", Arg: "ADDR,...",
			Usage: "HTTP addresses of some or all nodes of the cluster", Default: defaultEndpoint, Shown: "those of your latest login, or " + defaultEndpoint,
			Parse: endpoints(&s.endpoints),
		},
		{
			Name: "timeout", Arg: "TIME", NoEnv: true,
			Usage: "how long to keep retrying, for example during a leader election; a TIME is in seconds unless it has a unit, as in 500ms", Default: defaultTimeout,
			Parse: cmdline.Duration(&s.timeout, time.Millisecond, 24*time.Hour),
		},
	}
	all = append(all, s.tls.Settings()...)
	return append(all, &cmdline.Setting{
		Name: "login", Arg: "FILE", Shown: "in your configuration directory",
		Usage: "file of logins saved by keyval login",
		Parse: cmdline.Text(&s.loginFile, cmdline.CheckFile),
	})
}

func (p program) run(c *cli.Context, cmd *command, s *session) (err error) {
	if err := p.parse(c, cmd, s); err != nil {
		return err
	}
	ctx, cancel := context.WithCancelCause(c.Context)
	defer cancel(nil)
	if p.Restartable && cmd.service {
		cmdline.IgnoreHangupWithoutTerminal()
	}
	if p.Restartable && cmd.runsCommand != nil && cmd.runsCommand(s.args) {
		var relayed bool
		if s.front, relayed, err = childprocess.Relay(ctx); relayed {
			return failure(ctx, err)
		}
		go func() { // nothing else watches the front while the command waits for a lock
			select {
			case <-s.front.Gone():
				cancel(nil)
			case <-ctx.Done():
			}
		}()
	}
	p.warnMisspeltEndpoints()
	s.cancel, s.timeoutGiven = cancel, cmd.flag("-timeout").Given()
	to := route{endpoints: s.endpoints, secure: s.tlsConfig}
	if !cmd.skipLogin {
		if to, err = s.route(ctx, s.endpoints); err != nil {
			return cmdline.Usagef("%s", cause(err))
		}
	}
	if !to.fromEnv {
		s.login = to.login
	}
	if s.Client, err = s.connect(to); err != nil {
		return cmdline.Usagef("%s", cause(err))
	}
	defer s.Close()
	s.stdin = interruptible(ctx, p.Stdin)
	s.questions = p.Ask(s.stdin)
	if !cmd.allowMixedClusters && (cmd.offline == nil || !cmd.offline()) {
		s.warnOfWildcard(ctx, cmd)
	}
	err = cmd.run(ctx, s)
	if errors.Is(err, client.ErrUnauthorized) {
		if !cmd.skipLogin && !slices.Equal(to.endpoints, s.endpoints) { // the command has found other nodes
			to, _ = s.route(ctx, s.endpoints) // it has used that route
		}
		err = s.unauthorized(cmd, to, err)
	}
	err = s.adviseOnRead(ctx, cmd, err, failure(ctx, err))
	switch err = cmp.Or(err, s.stdout.Flush()); {
	case err == nil:
		s.refreshLogin(ctx, cmd.checksMembers, func(clusterID string) bool { return describes(*s.login, clusterID, s.endpoints) })
	case cmd.checksMembers: // the cause may be a former member that the login still lists
		s.refreshLogin(ctx, false, func(clusterID string) bool { return clusterID == s.login.ClusterID })
	}
	return err
}

// parse reads the arguments, flags and environment variables into s.
func (p program) parse(c *cli.Context, cmd *command, s *session) (err error) {
	if err := misplacedFlag(c, cmd); err != nil {
		return err
	}
	if below := c.Command.Subcommands; cmd.args == "" && len(below) > 0 && c.Args().Present() {
		return cmdline.UnknownSubcommand(cmd.name, c.Args().First(), below)
	}
	args, err := cmd.positional(c, s)
	if err != nil {
		return err
	}
	if s.args, err = cmd.parseArgs(args); err != nil {
		return err
	}
	cmd.warnOfLostPrefix(c, s)
	if err := cmd.applyAliases(); err != nil {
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
	if text := p.Getenv(cmdline.TokenVariable); text != "" && !cmd.flag("-login").Given() {
		if !cmd.skipLogin && cmd.name != "logout" {
			return s.useToken(cmd, text)
		}
		if cmd.name == "login" || cmd.name == "logout" {
			s.note("warning: %s is set, so other commands ignore the saved logins", cmdline.TokenVariable)
		}
	}
	s.emptyToken = slices.Contains(p.Environ(), cmdline.TokenVariable+"=") && !cmd.flag("-login").Given() && !cmd.skipLogin && cmd.name != "logout"
	return s.useLogins(c.Context, cmd)
}

// useTLS loads the certificates from the flags. If there are any, addresses without a scheme
// default to HTTPS.
func (s *session) useTLS(cmd *command) (err error) {
	if s.tlsConfig, err = s.tls.Config(); err != nil || s.tlsConfig == nil {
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

// warnMisspeltEndpoints warns about a misspelled KEYVAL_ENDPOINTS, which would silently send the command
// to the wrong cluster.
func (p program) warnMisspeltEndpoints() {
	for name, meant := range p.MisspelledVariables() {
		if meant == cmdline.EndpointsVariable {
			_, _ = fmt.Fprintf(p.Stderr, "keyval: ignoring unknown environment variable %s (did you mean %s?)\n", name, meant)
		}
	}
}

// misplacedFlag rejects the flags of a node, or of a parent command such as keyval members, which
// would have no effect.
func misplacedFlag(c *cli.Context, cmd *command) error {
	for _, before := range c.Lineage()[1:] {
		switch names := before.LocalFlagNames(); {
		case before.Command == nil || len(names) == 0:
		case before.Command.Name != c.App.Name:
			return cmdline.Usagef("-%s is a flag of %s, not of %s: see keyval %[3]s -h", names[0], before.Command.Name, cmd.name)
		default:
			return cmdline.Usagef("-%s is a node flag, not a flag of %s: see keyval %s -h", names[0], cmd.name, cmd.name)
		}
	}
	return nil
}

// positional applies the flags among the arguments, and returns the other words.
func (cmd *command) positional(c *cli.Context, s *session) ([]string, error) {
	words, args := strings.Fields(cmd.args), c.Args().Slice()
	if i := slices.Index(words, "COMMAND"); i >= 0 {
		return cmdline.Args(c, cmdline.Syntax{Max: i, Program: true})
	}
	if cmd.args == "[KEY]" || cmd.args == "[PREFIX]" {
		return cmd.keyOrPrefix(c)
	}
	most := slices.Index(words, "[--]")
	if most < 0 {
		return cmdline.Args(c, cmdline.Syntax{Max: len(words)})
	}
	// Earlier releases took any word as the VALUE of keyval elect, even the name of a flag. Such a
	// command line keeps its meaning.
	if len(args) == most || slices.Index(args, "--") == most {
		if value := args[most-1]; cmd.flag(value) != nil || value == "-h" || value == "--help" || value == "-help" {
			s.note("warning: %s is taken as VALUE: to use it as a flag, put it before %s", value, args[0])
		}
		return args, nil
	}
	return cmdline.Args(c, cmdline.Syntax{Max: most})
}

// keyOrPrefix is positional for a command whose only argument selects keys. It reads KEY --prefix, as
// etcdctl has it, as -prefix KEY.
func (cmd *command) keyOrPrefix(c *cli.Context) ([]string, error) {
	prefix, words := cmd.flag("-prefix"), c.Args().Slice()
	i := slices.IndexFunc(words, func(word string) bool { return word == "-prefix" || word == "--prefix" })
	if prefix == nil || prefix.Given() || i < 1 || i+1 < len(words) && cmd.flag(words[i+1]) == nil {
		return cmdline.Args(c, cmdline.Syntax{Max: 1})
	}
	placeholder := prefix.Arg
	prefix.Arg = "" // here the flag takes no value
	args, err := cmdline.Args(c, cmdline.Syntax{Max: 1})
	prefix.Arg = placeholder
	switch {
	case err != nil || !prefix.Given():
		return args, err
	case len(args) > 1:
		return nil, cmdline.Usagef("-prefix takes one PREFIX, got %s", strings.Join(args, " "))
	}
	return nil, prefix.Set(args[0])
}

// warnOfLostPrefix reports a -prefix that is overridden by a second one, or that took the next flag for
// its value, as happens after an empty shell variable. Earlier releases accepted both.
func (cmd *command) warnOfLostPrefix(c *cli.Context, s *session) {
	prefix := cmd.flag("-prefix")
	if prefix == nil || !prefix.Given() || prefix.IsBoolFlag() {
		return
	}
	if cmd.flag(prefix.String()) != nil {
		s.note("warning: %s is taken as the prefix, not as a flag", prefix.String())
	}
	if given := slices.DeleteFunc(c.Lineage()[1].Args().Slice(), func(word string) bool { return cmd.flag(word) != prefix }); len(given) > 1 {
		s.note("warning: only the last -prefix counts, which is %s", shellword.Quote(prefix.String()))
	}
}

// parseArgs validates the positional arguments, and removes the "--" that ends the flags.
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

// flag returns the setting that arg names, or nil.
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

// groups returns all commands, in the order of the help.
func groups() []group {
	return []group{
		{name: "Keys", commands: []*command{
			getCommand(), withMessage(putCommand()), withMessage(delCommand()), listCommand(), withMessage(txnCommand()),
			watchCommand(), exportCommand(), importCommand(),
		}},
		{name: "History", commands: []*command{historyCommand(), diffCommand(), revertCommand(), purgeCommand()}},
		{name: "Coordination", commands: append(leaseCommands(), lockCommand(), electCommand())},
		{name: "Cluster", brief: map[string]string{"members": "transfer leadership; drain, promote, demote or remove a member", "quota": "limit the size of a prefix", "archive": "back up continuously, to a directory or S3"}, commands: slices.Concat(
			[]*command{statusCommand(), membersCommand()}, memberCommands(), []*command{settingsCommand(), usageCommand()}, quotaCommands(), []*command{secureCommand(), benchCommand(), eventsCommand(), doctorCommand(), debugCommand()}, backupCommands(), []*command{restoreCommand()}, archiveCommands())},
		{name: "Access", brief: map[string]string{
			"user": "manage users, their passwords and their roles", "role": "manage roles and their permissions",
			"token": "manage tokens for programs and joining nodes", "access": "enable or disable authentication",
		}, commands: slices.Concat([]*command{loginCommand(), logoutCommand(), whoamiCommand()}, userCommands(), roleCommands(), tokenCommands(), accessCommands())},
	}
}

type group struct {
	name     string
	commands []*command
	// brief holds the summaries of command groups that the program's help shows as a single line.
	brief map[string]string
}

func (p program) commands() (all []*cli.Command) {
	grouped := map[string]*cli.Command{}
	for _, g := range groups() {
		for _, cmd := range g.commands {
			one := p.command(cmd)
			group, name, isGrouped := strings.Cut(cmd.name, " ")
			if !isGrouped {
				all = append(all, one)
				grouped[cmd.name] = one // it may have subcommands
				continue
			}
			if grouped[group] == nil {
				grouped[group] = p.group(group)
				all = append(all, grouped[group])
			}
			if one.Name = name; slices.Contains(deleteVerbs, name) {
				one.Aliases = without(deleteVerbs, []string{name})
			}
			grouped[group].Subcommands = append(grouped[group].Subcommands, one)
		}
	}
	for _, names := range commandAliases {
		alias := *grouped[names.command]
		alias.Name, alias.Hidden = names.alias, true
		all = append(all, &alias)
	}
	return all
}

// deleteVerbs are interchangeable as the names of subcommands.
var deleteVerbs = []string{"delete", "del", "remove"}

// commandAliases are hidden second names: etcdctl's, and the singular or plural of a noun.
var commandAliases = []struct{ alias, command string }{
	{"auth", "access"},
	{"delete", "del"},
	{"member", "members"},
	{"setting", "settings"},
	{"leases", "lease"},
	{"quotas", "quota"},
	{"users", "user"},
	{"roles", "role"},
	{"tokens", "token"},
}

// group returns keyval NAME, the parent of the commands whose names begin with NAME.
func (p program) group(name string) *cli.Command {
	group := &cli.Command{Name: name, HideHelp: true}
	group.Action = func(c *cli.Context) error {
		return cmdline.UnknownSubcommand(name, c.Args().First(), group.Subcommands)
	}
	group.OnUsageError = p.explainLazily("keyval "+name+" COMMAND -h", func() string { return groupHelp(name) })
	return group
}
