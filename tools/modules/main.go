// Command modules checks keyval's modules as they appear outside the workspace. Users do
// not have go.work, and it can hide a requirement that is missing from a go.mod.
//
// The modules require each other at pins: versions that name earlier commits. Between two
// runs of the pin command, those are out of date. The other commands point the go command at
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
  pin                  make the modules require each other's current code, and commit
  pin-check            check that the pins of HEAD are current, and install from it
  install-check        pin the working tree in a temporary clone, and install from it
  typecheck DIR OS/ARCH...
                       type-check the program in DIR for other platforms
  require VERSION      make the modules require each other at VERSION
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
	case command == "pin" && len(args) == 0:
		return w.pinNow(ctx)
	case command == "pin-check" && len(args) == 0:
		return w.checkHead(ctx, tmp)
	case command == "install-check" && len(args) == 0:
		return w.checkWorkingTree(ctx, tmp)
	case command == "typecheck" && len(args) > 1:
		return w.typecheck(ctx, args[0], args[1:])
	case command == "require" && len(args) == 1:
		return w.require(args[0])
	default:
		return fmt.Errorf("invalid command %q\n%s", strings.Join(append([]string{command}, args...), " "), usage)
	}
}
