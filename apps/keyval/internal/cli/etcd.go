package cli

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"runtime"
	"strings"

	"github.com/forkbikash/keyval/apps/keyval/internal/base/cmdline"
	"github.com/forkbikash/keyval/apps/keyval/internal/cli/etcdflags"
	"github.com/forkbikash/keyval/apps/keyval/internal/etcd/etcdapi"
	"github.com/forkbikash/keyval/apps/keyval/internal/server"
)

// etcdName is the name of the etcd command. A program invoked under this name runs that command.
const etcdName = "etcd"

// calledEtcd reports whether the program was invoked as etcd.
func calledEtcd(program string) bool {
	return strings.TrimSuffix(filepath.Base(program), ".exe") == etcdName
}

// etcdCommand is keyval etcd. The flags after it are etcd's, and those before it are keyval's.
func (p program) etcdCommand(flags *server.Flags) *cmdline.Command {
	return &cmdline.Command{
		Name: etcdName, Args: "[flags]", Summary: "run a node with etcd's flags", Verbatim: true, Layout: etcdflags.Help,
		Run: func(ctx context.Context, c *cmdline.Call) error { return p.serveEtcd(ctx, flags, c.Args) },
		Subcommands: []*cmdline.Command{{
			Name: "etcd check", Args: "[flags]", Summary: "check whether keyval can replace a member of etcd",
			Hidden: true, Verbatim: true, Layout: checkHelp,
			Run: func(ctx context.Context, c *cmdline.Call) error { return p.checkEtcd(ctx, flags, c.Args) },
		}},
	}
}

func (p program) serveEtcd(ctx context.Context, flags *server.Flags, args []string) error {
	n, err := etcdflags.Read(args, p.Environ())
	switch {
	case errors.Is(err, etcdflags.ErrHelp):
		return p.PrintHelp(etcdflags.Help())
	case err != nil:
		return err
	case n.Version:
		return p.etcdVersion()
	}
	cfg, err := n.Config(flags, p.Getenv)
	if err != nil {
		return err
	}
	if err := cfg.CheckDir(); err != nil {
		return etcdflags.Translate(err)
	}
	logs, err := p.outputs.open(cfg, n.Outputs)
	if err != nil {
		return err
	}
	n.Log(cfg.Logger(logs))
	return etcdflags.Translate(p.runNode(ctx, cfg, logs))
}

// etcdVersion prints the versions. Scripts parse the first line.
func (p program) etcdVersion() error {
	_, err := fmt.Fprintf(p.Stdout, "etcd Version: %s\nkeyval Version: %s\nGo Version: %s\nGo OS/Arch: %s/%s\n",
		etcdapi.Version, p.Version, runtime.Version(), runtime.GOOS, runtime.GOARCH)
	return err
}
