package cli

import (
	"context"
	"fmt"
	"io"
	"runtime"
	"slices"

	"github.com/forkbikash/keyval/apps/keyval/internal/base/cmdline"
	"github.com/forkbikash/keyval/apps/keyval/internal/cli/backups"
	"github.com/forkbikash/keyval/apps/keyval/internal/cli/cluster"
	"github.com/forkbikash/keyval/apps/keyval/internal/cli/coordination"
	"github.com/forkbikash/keyval/apps/keyval/internal/cli/history"
	"github.com/forkbikash/keyval/apps/keyval/internal/cli/keys"
	"github.com/forkbikash/keyval/apps/keyval/internal/cli/offline"
	"github.com/forkbikash/keyval/apps/keyval/internal/cli/safejson"
	"github.com/forkbikash/keyval/apps/keyval/internal/cli/tlsflags"
	"github.com/forkbikash/keyval/apps/keyval/internal/cli/transfer"
	"github.com/forkbikash/keyval/apps/keyval/internal/cli/users"
	"github.com/forkbikash/keyval/apps/keyval/internal/server"
	"github.com/forkbikash/keyval/apps/keyval/internal/server/addons"
	"github.com/forkbikash/keyval/apps/keyval/plugs"
	"github.com/forkbikash/keyval/client"
)

// Run runs a command line until it finishes or ctx is done, and returns its exit code. args[0] is the
// program name.
func Run(ctx context.Context, p cmdline.Process, table plugs.Table, args []string) int {
	return program{Process: p, plugs: table, serve: addons.Serve}.run(ctx, args)
}

// program is the command line together with its dependencies.
type program struct {
	cmdline.Process
	plugs   plugs.Table
	serve   func(ctx context.Context, cfg server.Config, p plugs.Table, stdout, stderr io.Writer) error
	outputs *outputs // set by run
}

func (p program) run(ctx context.Context, args []string) int {
	if len(args) > 0 && calledEtcd(args[0]) {
		args = append([]string{args[0], etcdName}, args[1:]...)
	}
	p.outputs = &outputs{rawStdout: p.Stdout, rawStderr: p.Stderr}
	defer p.outputs.close()
	node := server.NewFlags(p.plugs)
	p.Variables = append([]string{cmdline.DirVariable, cmdline.EndpointsVariable, cmdline.TokenVariable, client.LoginVariable, server.JoinTokenVariable}, new(tlsflags.Flags).Variables()...)
	for _, s := range node.Settings() {
		p.Variables = append(p.Variables, s.Env())
	}
	root := p.root(node)
	if len(args) > 0 {
		args = slices.Concat(args[:1], commandFirst(root, args[1:]))
	}
	return p.Run(ctx, root, args, p.outputs)
}

// Commands returns the tree of all commands, for documentation.
func Commands(table plugs.Table) *cmdline.Command {
	return program{plugs: table}.root(server.NewFlags(table))
}

// A section is a part of the list of commands in the program's help.
type section struct {
	name     string
	commands []*cmdline.Command
}

// root returns the program's command. Without a subcommand it runs a node, as the original keyval did.
func (p program) root(node *server.Flags) *cmdline.Command {
	root, serve := p.nodeCommands(node)
	help, etcd, ready := helpCommand(root), p.etcdCommand(node), p.readyCommand()
	cert, demo, version, completion := p.certCommand(), p.demoCommand(), p.versionCommand(), p.completionCommand()
	clients := []section{
		{"Keys", slices.Concat(keys.Commands(), transfer.Commands())},
		{"History", history.Commands()},
		{"Coordination", coordination.Commands()},
		{"Cluster", slices.Concat(cluster.Commands(p.plugs), backups.Commands())},
		{"Access", users.Commands()},
	}
	stopped := offline.Commands(p.Process, p.plugs)

	root.Subcommands = []*cmdline.Command{serve, help}
	for _, s := range clients {
		root.Subcommands = append(root.Subcommands, s.commands...)
	}
	root.Subcommands = slices.Concat(root.Subcommands, stopped, []*cmdline.Command{etcd, ready, cert, demo, version, completion, p.completeCommand(), manualCommand()})
	root.Layout = func() cmdline.Help {
		return overview(slices.Concat(
			[]section{{"Nodes", []*cmdline.Command{root, serve, etcd, ready}}},
			clients,
			[]section{{"Maintenance", append(stopped, cert)}, {"Other", []*cmdline.Command{demo, completion, help, version}}},
		))
	}
	return root
}

// output is the value of -o, for commands that print one line for each result.
type output string

func (o *output) setting() *cmdline.Setting {
	return &cmdline.Setting{
		Name: "o", Arg: "FORMAT", NoEnv: true, Usage: "output format: table, json", Default: "table", Words: []string{"table", "json"},
		Parse: cmdline.OneOf(o, "table", "json"),
	}
}

// print prints a result: as JSON the fields, and otherwise the text.
func (o *output) print(to io.Writer, text string, fields map[string]any) error {
	if *o == "json" {
		return safejson.NewEncoder(to).Encode(fields)
	}
	_, err := fmt.Fprintln(to, text)
	return err
}

const versionAbout = "keyval version prints the version of this program. keyval status shows those of the nodes."

// versionCommand is keyval version.
func (p program) versionCommand() *cmdline.Command {
	var out output
	flags := []*cmdline.Setting{out.setting()}
	return &cmdline.Command{
		Name: "version", Summary: "print the version; so does keyval -version", Flags: flags,
		Layout:   func() cmdline.Help { return plainHelp(versionAbout, "", flags) },
		ReadArgs: cmdline.NoArgs(func(string) string { return "use keyval status for the version of a node" }),
		Run: func(context.Context, *cmdline.Call) error {
			return out.print(p.Stdout, p.versionLine(), map[string]any{"version": p.Version, "go": runtime.Version(), "os": runtime.GOOS, "arch": runtime.GOARCH})
		},
	}
}

func (p program) versionLine() string {
	return fmt.Sprintf("keyval %s %s %s/%s", p.Version, runtime.Version(), runtime.GOOS, runtime.GOARCH)
}
