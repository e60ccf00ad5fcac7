// Command modules checks keyval's modules as they appear outside the workspace. Users do
// not have go.work, and it can hide a requirement that is missing from a go.mod.
//
// The modules require each other at a version that may not be released yet. This program
// points the go command at the working tree instead, using only temporary files: a
// committed replace directive would make go install reject the binary's module.
package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"strings"
)

const usage = `usage: modules COMMAND

  standalone           build and vet each module outside the workspace
  tidy                 complete each go.mod and go.sum
  tidy-check           print what tidy would change, and fail if there are changes
  install-check DIR    publish the modules to a temporary proxy, install the
                       program in DIR from there and ask it for its version
  typecheck DIR OS/ARCH...
                       type-check the program in DIR for other platforms
  require VERSION      make the modules require each other at VERSION
`

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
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
	defer func() { err = errors.Join(err, os.RemoveAll(tmp)) }()

	switch command, args := args[0], args[1:]; {
	case command == "standalone" && len(args) == 0:
		return w.standalone(ctx, tmp)
	case command == "tidy" && len(args) == 0:
		return w.tidy(ctx, tmp)
	case command == "tidy-check" && len(args) == 0:
		return w.checkTidy(ctx, tmp)
	case command == "install-check" && len(args) == 1:
		return w.checkInstall(ctx, tmp, filepath.Clean(args[0]))
	case command == "typecheck" && len(args) > 1:
		return w.typecheck(ctx, args[0], args[1:])
	case command == "require" && len(args) == 1:
		return w.require(args[0])
	default:
		return fmt.Errorf("invalid command %q\n%s", strings.Join(append([]string{command}, args...), " "), usage)
	}
}
