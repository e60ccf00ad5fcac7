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
	"time"

	"github.com/forkbikash/keyval/apps/keyval/internal/base/cmdline"
	"github.com/forkbikash/keyval/apps/keyval/internal/cli/childprocess"
	"github.com/forkbikash/keyval/apps/keyval/internal/cli/tlsflags"
	"github.com/forkbikash/keyval/apps/keyval/plugs"
	"github.com/forkbikash/keyval/client"
	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/client/api/pinned"
)

// An action is what a command does with a cluster, and how it connects.
type action struct {
	formats       []format    // the first is the default; nil for table and json
	message       bool        // the command writes keys, and takes -m
	plugs         plugs.Table // this program's backends, for a command that needs them
	checksMembers bool        // a successful run also retries the members that the login lacks
	skipLogin     bool        // the command does not use a saved login
	service       bool        // outside a terminal, the command survives SIGHUP
	offline       func() bool // reports whether its flags make the command work without a cluster; may be nil
	run           func(ctx context.Context, s *session) error
	// runsCommand reports whether these arguments make keyval run another program. If so, keyval
	// starts a front process where it can: see childprocess.Relay.
	runsCommand func(args []string) bool
}

// define makes cmd connect to a cluster and run a. It adds the flags that all such commands have, and
// returns cmd.
func define(cmd *cmdline.Command, a action) *cmdline.Command {
	s := &session{plugs: a.plugs, skipLogin: a.skipLogin}
	if a.message {
		cmd.Flags = append(cmd.Flags, &cmdline.Setting{
			Name: "m", Arg: "TEXT", NoEnv: true,
			Usage: "the reason for the change, which keyval history shows",
			Parse: cmdline.Text(&s.message, api.CheckMessage),
		})
	}
	if a.formats == nil {
		a.formats = []format{formatTable, formatJSON}
	}
	connection := s.connectionSettings()
	for _, f := range connection {
		f.Unlisted = true
	}
	cmd.Flags = slices.Concat(cmd.Flags, []*cmdline.Setting{formatSetting(&s.format, a.formats)}, connection)
	cmd.Footer = "See keyval help client for -endpoints, -timeout, TLS, logins and exit codes."
	cmd.Run = func(ctx context.Context, c *cmdline.Call) error {
		s.args, s.version, s.getenv = c.Args, c.Version, c.Getenv
		s.stdout, s.stderr, s.onTerminal = bufio.NewWriter(c.Stdout), c.Stderr, cmdline.IsTerminal(c.Stdout)
		s.childStdin, s.childStdout = c.Stdin, c.Stdout
		return s.runAction(ctx, c.Process, cmd, a)
	}
	return cmd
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
	skipLogin    bool   // as in the action
	message      string // the value of -m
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

// runAction connects, runs a, and explains its error.
func (s *session) runAction(ctx context.Context, p cmdline.Process, cmd *cmdline.Command, a action) (err error) {
	if err := s.readCredentials(ctx, p, cmd); err != nil {
		return err
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	if p.Restartable && a.service {
		cmdline.IgnoreHangupWithoutTerminal()
	}
	if p.Restartable && a.runsCommand != nil && a.runsCommand(s.args) {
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
	warnMisspeltEndpoints(p)
	s.cancel, s.timeoutGiven = cancel, cmd.Flag("-timeout").Given()
	to := route{endpoints: s.endpoints, secure: s.tlsConfig}
	if !s.skipLogin {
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
	if a.offline == nil || !a.offline() {
		s.warnOfWildcard(ctx, cmd)
	}
	err = a.run(s.withMessage(ctx), s)
	if errors.Is(err, client.ErrUnauthorized) {
		if !s.skipLogin && !slices.Equal(to.endpoints, s.endpoints) { // the command has found other nodes
			to, _ = s.route(ctx, s.endpoints) // it has used that route
		}
		err = s.unauthorized(cmd, to, err)
	}
	err = s.adviseOnRead(ctx, cmd, err, failure(ctx, err))
	switch err = cmp.Or(err, s.stdout.Flush()); {
	case err == nil:
		s.refreshLogin(ctx, a.checksMembers, func(clusterID string) bool { return describes(*s.login, clusterID, s.endpoints) })
	case a.checksMembers: // the cause may be a former member that the login still lists
		s.refreshLogin(ctx, false, func(clusterID string) bool { return clusterID == s.login.ClusterID })
	}
	return err
}

// withMessage returns a context whose writes carry the value of -m.
func (s *session) withMessage(ctx context.Context) context.Context {
	if s.message == "" {
		return ctx
	}
	return client.WithMessage(ctx, s.message)
}

// readCredentials reads the certificates, and the token or the saved logins.
func (s *session) readCredentials(ctx context.Context, p cmdline.Process, cmd *cmdline.Command) error {
	if err := s.useTLS(cmd); err != nil {
		return err
	}
	if text := p.Getenv(cmdline.TokenVariable); text != "" && !cmd.Flag("-login").Given() {
		if !s.skipLogin && cmd.Name != "logout" {
			return s.useToken(cmd, text)
		}
		if cmd.Name == "login" || cmd.Name == "logout" {
			s.note("warning: %s is set, so other commands ignore the saved logins", cmdline.TokenVariable)
		}
	}
	s.emptyToken = slices.Contains(p.Environ(), cmdline.TokenVariable+"=") && !cmd.Flag("-login").Given() && !s.skipLogin && cmd.Name != "logout"
	return s.useLogins(ctx, cmd)
}

// useTLS loads the certificates from the flags. If there are any, addresses without a scheme
// default to HTTPS.
func (s *session) useTLS(cmd *cmdline.Command) (err error) {
	if s.tlsConfig, err = s.tls.Config(); err != nil || s.tlsConfig == nil {
		return err
	}
	for _, name := range []string{"-endpoints", "-compare"} {
		if f := cmd.Flag(name); f != nil && f.String() != "" {
			if err := f.Parse(overHTTPS(f.String())); err != nil {
				return err
			}
		}
	}
	return nil
}

// warnMisspeltEndpoints warns about a misspelled KEYVAL_ENDPOINTS, which would silently send the command
// to the wrong cluster.
func warnMisspeltEndpoints(p cmdline.Process) {
	for name, meant := range p.MisspelledVariables() {
		if meant == cmdline.EndpointsVariable {
			_, _ = fmt.Fprintf(p.Stderr, "keyval: ignoring unknown environment variable %s (did you mean %s?)\n", name, meant)
		}
	}
}
