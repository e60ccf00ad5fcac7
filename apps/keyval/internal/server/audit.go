package server

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"path/filepath"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/internal/base/cmdline"
	"github.com/forkbikash/keyval/apps/keyval/internal/disk/files"
	"github.com/forkbikash/keyval/core/access"
	"github.com/forkbikash/keyval/core/audit"
)

// auditToStderr is the value of -audit-log that selects standard error instead of a file.
const auditToStderr = "stderr"

// auditLog holds the audit log's destination and its writer.
type auditLog struct {
	file   *audit.File // nil unless the log goes to a file
	trail  *audit.Trail
	opened atomic.Bool // set once trail exists
}

// AuditFile returns the path of the audit log, or "" if the log does not go to a file.
func (c Config) AuditFile() string {
	if c.AuditLog == auditToStderr {
		return ""
	}
	return c.AuditLog
}

// openAudit opens the audit log file, if one is configured.
func (s *server) openAudit(context.Context) error {
	path := s.cfg.AuditFile()
	if path == "" {
		return nil
	}
	if err := s.makeAuditDir(path); err != nil {
		return auditOpenError(path, err)
	}
	f, err := audit.OpenFile(path, s.log)
	if err != nil {
		return auditOpenError(path, err)
	}
	s.audit.file = f
	ctx, cancel := context.WithCancel(context.Background())
	var reopening sync.WaitGroup
	reopening.Go(func() {
		for {
			select {
			case <-s.cfg.ReopenAudit:
				f.Reopen()
			case <-ctx.Done():
				return
			}
		}
	})
	s.onClose(func() error {
		cancel()
		reopening.Wait()
		if err := f.Close(); err != nil {
			s.log.Error("the audit log is incomplete", "error", err)
		}
		return nil
	})
	return nil
}

// makeAuditDir creates the folder of an audit log in the data directory, which a new disk lacks.
func (s *server) makeAuditDir(path string) error {
	data, _ := filepath.Abs(s.cfg.Dir) // opening it reports an error
	folder, _ := filepath.Abs(filepath.Dir(path))
	if below, _ := filepath.Rel(data, folder); s.cfg.InMemory() || !filepath.IsLocal(below) {
		return nil
	}
	_, err := files.MkdirAll(folder)
	return err
}

func auditOpenError(path string, err error) error {
	fix := "specify a file that this node can write, or " + auditToStderr
	if errors.Is(err, syscall.EROFS) || errors.Is(err, fs.ErrPermission) {
		fix += "; with the systemd unit use /var/log/keyval/audit.log, or add a directory owned by the user keyval to ReadWritePaths; in a container use a volume"
	}
	return cmdline.Usagef("-audit-log=%s: %w: %s", path, err, fix)
}

// openTrail starts the audit log once the node is open. Without -audit-log, audit events go to the
// node's own log, and only if the cluster has users.
func (s *server) openTrail(rules func() *access.Rules) {
	var h slog.Handler
	switch {
	case s.audit.file != nil:
		h = audit.NewJSON(s.audit.file)
	case s.cfg.AuditLog == auditToStderr:
		h = audit.NewJSON(s.logs.Audit())
	default:
		h = withUsers{s.cfg.Logger(s.logs.Audit()).Handler(), rules}
	}
	if s.cfg.AuditLog != "" {
		h = h.WithAttrs([]slog.Attr{slog.String("node", s.id.NodeID)})
	}
	s.audit.trail = audit.New(slog.New(h))
	s.audit.opened.Store(true)
	s.onClose(func() error {
		s.audit.trail.Close()
		return nil
	})
}

// auditOwn records a change that this node made on its own initiative.
func (s *server) auditOwn(what string) {
	s.audit.trail.Write(audit.Event{Kind: audit.Changed, Node: s.id.NodeID, Details: slog.StringValue(what)})
}

// auditSilent records that this node, as the leader, removed a silent member.
func (s *server) auditSilent(member string, silent time.Duration) {
	if s.audit.opened.Load() { // set right after the node opens, long before it can remove a member
		s.auditOwn(fmt.Sprintf("removed the member %s, which was silent for %v", member, silent))
	}
}

// withUsers is a handler that logs only while the cluster has users.
type withUsers struct {
	slog.Handler
	rules func() *access.Rules
}

func (h withUsers) Enabled(ctx context.Context, l slog.Level) bool {
	rules := h.rules() // if they are enforced, they have a user, and Users need not copy all
	return (rules.Enforced() || len(rules.Users()) > 0) && h.Handler.Enabled(ctx, l)
}
