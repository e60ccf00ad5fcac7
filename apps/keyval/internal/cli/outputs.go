package cli

import (
	"io"
	"log/slog"
	"os"
	"os/signal"
	"strconv"
	"strings"
	"syscall"

	"google.golang.org/grpc/grpclog"

	"github.com/forkbikash/keyval/apps/keyval/internal/base/cmdline"
	"github.com/forkbikash/keyval/apps/keyval/internal/observe/logqueue"
	"github.com/forkbikash/keyval/apps/keyval/internal/observe/tracing"
	"github.com/forkbikash/keyval/apps/keyval/internal/server"
)

// outputs holds the queues that a node writes to, so that an output that is not read blocks neither the
// node nor its exit. Other commands write directly.
type outputs struct {
	rawStdout, rawStderr io.Writer

	stdout, stderr logqueue.Writer // nil until a node starts
	all            logqueue.Writer
	files          []*os.File
}

func (o *outputs) queue(cfg server.Config, to io.Writer) logqueue.Writer {
	w := logqueue.New(to, cfg.Logger)
	o.all = append(o.all, w...)
	return w
}

// standard returns the queues of standard output and standard error.
func (o *outputs) standard(cfg server.Config) (stdout, stderr logqueue.Writer) {
	if o.stderr == nil {
		o.stdout, o.stderr = o.queue(cfg, o.rawStdout), o.queue(cfg, o.rawStderr)
	}
	return o.stdout, o.stderr
}

// open returns a writer to the outputs that etcd's --log-outputs names.
func (o *outputs) open(cfg server.Config, names []string) (logs logqueue.Writer, err error) {
	stdout, stderr := o.standard(cfg)
	for _, name := range names {
		switch name {
		case "stderr":
			logs = append(logs, stderr...)
		case "stdout":
			logs = append(logs, stdout...)
		default:
			f, err := os.OpenFile(name, os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o600)
			if err != nil {
				return nil, cmdline.Usagef("--log-outputs: %w: specify a writable file, or stderr", err)
			}
			logs, o.files = append(logs, o.queue(cfg, f)...), append(o.files, f)
		}
	}
	return logs, nil
}

// Write writes the error with which a command ends to standard error. It ends a node's log, although
// a node with a hung disk leaves goroutines behind that still write to it.
func (o *outputs) Write(line []byte) (int, error) {
	if o.stderr != nil {
		return o.stderr.WriteLast(line)
	}
	return o.rawStderr.Write(line)
}

func (o *outputs) close() {
	o.all.Close()
	for _, f := range o.files {
		_ = f.Close() // a lost log line does not change the exit code
	}
}

// ownLoggers sends what libraries log in the whole process to the node's log.
func ownLoggers(log *slog.Logger) {
	slog.SetLogLoggerLevel(slog.LevelDebug) // the net/http client can log only through the standard logger
	slog.SetDefault(log)
	tracing.SetLogger(log)
}

// ownOutputs changes settings of the whole process, so it must be called before a node starts.
func ownOutputs(stderr io.Writer) {
	// Go ends a program that writes to a closed standard output or error, unless it asks for SIGPIPE.
	signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE)

	// gRPC would write to standard error itself, from the goroutines that serve calls.
	infos, warnings, errs := io.Discard, io.Discard, io.Discard
	switch strings.ToLower(os.Getenv("GRPC_GO_LOG_SEVERITY_LEVEL")) {
	case "info":
		infos = stderr
	case "warning":
		warnings = stderr
	case "", "error":
		errs = stderr
	}
	verbosity, _ := strconv.Atoi(os.Getenv("GRPC_GO_LOG_VERBOSITY_LEVEL")) // 0 by default
	grpclog.SetLoggerV2(grpclog.NewLoggerV2WithVerbosity(infos, warnings, errs, verbosity))
}
