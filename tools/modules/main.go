// Command modules checks keyval's modules as they appear outside the workspace. Users do
// not have go.work, and it can hide a requirement that is missing from a go.mod.
//
// The modules require each other at the pin, a version that names an earlier commit. Between two
// runs of make pin, it is out of date. So all commands but install point the go command at
// the working tree instead, using only temporary files: a committed replace directive would
// make go install reject the binary's module.
package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"strings"
	"syscall"
)

const usage = `usage: modules COMMAND

  standalone           build each module outside the workspace, and type-check its tests
  tidy                 complete each go.mod and go.sum
  tidy-check           print what tidy would change, and fail if there are changes
  install              go install and go get from a git URL of HEAD
  typecheck OS/ARCH... type-check all packages and their tests for other platforms
`

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := run(ctx, os.Args[1:])
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "modules:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, args []string) (err error) {
	if len(args) == 0 {
		return fmt.Errorf("no command\n%s", usage)
	}
	w, err := findWorkspace()
	if err != nil {
		return err
	}
	tmp, err := os.MkdirTemp("", "keyval-modules-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, removeAll(tmp)) }()

	switch command, args := args[0], args[1:]; {
	case command == "standalone" && len(args) == 0:
		return w.standalone(ctx, tmp)
	case command == "tidy" && len(args) == 0:
		return w.tidy(ctx, tmp)
	case command == "tidy-check" && len(args) == 0:
		return w.checkTidy(ctx, tmp)
	case command == "install" && len(args) == 0:
		return w.checkInstall(ctx, tmp)
	case command == "typecheck" && len(args) > 0:
		return w.typecheck(ctx, args)
	default:
		return fmt.Errorf("invalid command %q\n%s", strings.Join(append([]string{command}, args...), " "), usage)
	}
}
