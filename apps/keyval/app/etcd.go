package app

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/forkbikash/keyval/apps/keyval/cmdline"
	"github.com/forkbikash/keyval/apps/keyval/etcdapi"
	"github.com/forkbikash/keyval/apps/keyval/etcdflags"
	"github.com/forkbikash/keyval/apps/keyval/server"
)

// etcdName is the name of the etcd command. A program invoked under this name runs that command.
const etcdName = "etcd"

// calledEtcd reports whether the program was invoked as etcd.
func calledEtcd(program string) bool {
	return strings.TrimSuffix(filepath.Base(program), ".exe") == etcdName
}

// etcdCommand is keyval etcd. The flags after it are etcd's, and those before it are keyval's.
func (p program) etcdCommand(flags *server.Flags) *cli.Command {
	return &cli.Command{
		Name: etcdName, Usage: "run a node with etcd's flags", HideHelp: true, SkipFlagParsing: true,
		Action: func(c *cli.Context) error { return p.serveEtcd(c.Context, flags, c.Args().Slice()) },
	}
}

func (p program) serveEtcd(ctx context.Context, flags *server.Flags, args []string) error {
	if len(args) > 0 && args[0] == checkName {
		return p.checkEtcd(ctx, flags, args[1:])
	}
	n, err := etcdflags.Read(args, p.Environ())
	switch {
	case errors.Is(err, etcdflags.ErrHelp):
		_, err := io.WriteString(p.Stdout, cmdline.Wrap(etcdflags.Help()))
		return err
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
	logs, done, err := p.openLogs(n.Outputs)
	if err != nil {
		return err
	}
	n.Log(cfg.Logger(logs))
	return errors.Join(etcdflags.Translate(p.runNode(ctx, cfg, logs)), done())
}

// etcdVersion prints the versions. Scripts parse the first line.
func (p program) etcdVersion() error {
	_, err := fmt.Fprintf(p.Stdout, "etcd Version: %s\nkeyval Version: %s\nGo Version: %s\nGo OS/Arch: %s/%s\n",
		etcdapi.Version, buildVersion(), runtime.Version(), runtime.GOOS, runtime.GOARCH)
	return err
}

// openLogs returns a writer that writes to all outputs, and a function that closes them.
func (p program) openLogs(outputs []string) (to io.Writer, done func() error, err error) {
	var all []io.Writer
	var files []*os.File
	done = func() error {
		var errs []error
		for _, f := range files {
			errs = append(errs, f.Close())
		}
		return errors.Join(errs...)
	}
	for _, where := range outputs {
		switch where {
		case "stderr":
			all = append(all, p.Stderr)
		case "stdout":
			all = append(all, p.Stdout)
		default:
			f, err := os.OpenFile(where, os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o600)
			if err != nil {
				_ = done() // nothing was written
				return nil, nil, cmdline.Usagef("--log-outputs: %w: specify a writable file, or stderr", err)
			}
			all, files = append(all, f), append(files, f)
		}
	}
	return io.MultiWriter(all...), done, nil
}
