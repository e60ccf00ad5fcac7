package server

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/cmdline"
	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/core/access"
	"github.com/forkbikash/keyval/core/audit"
	"github.com/forkbikash/keyval/core/credentials"
)

// auditToStderr is the name that stands for standard error, not for a file.
const auditToStderr = "stderr"

// auditLog is where it goes, and what writes it.
type auditLog struct {
	stderr io.Writer
	file   *audit.File // nil if it goes elsewhere
	trail  *audit.Trail
	opened atomic.Bool // there is a trail
}

// AuditFile is the file that the audit log goes to; empty if it goes elsewhere.
func (c Config) AuditFile() string {
	if c.AuditLog == auditToStderr {
		return ""
	}
	return c.AuditLog
}

// openAudit opens the file of the audit log, if there is one.
func (s *server) openAudit() error {
	path := s.cfg.AuditFile()
	if path == "" {
		return nil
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
			s.log.Error("the audit log is not whole", "error", err)
		}
		return nil
	})
	return nil
}

func auditOpenError(path string, err error) error {
	fix := "name a file that this node may write, or " + auditToStderr
	if errors.Is(err, syscall.EROFS) || errors.Is(err, fs.ErrPermission) {
		fix += "; with the systemd unit use /var/log/keyval/audit.log, or add a directory of the user keyval to ReadWritePaths; in a container use a volume"
	}
	return cmdline.Usagef("-audit-log=%s: %w: %s", path, err, fix)
}

// openTrail begins the audit log of a node that is open. Without -audit-log, it is a part of the
// node's own log, as soon as there are users.
func (s *server) openTrail(rules func() *access.Rules) {
	var h slog.Handler
	switch {
	case s.audit.file != nil:
		h = audit.NewJSON(s.audit.file)
	case s.cfg.AuditLog == auditToStderr:
		h = audit.NewJSON(s.audit.stderr)
	default:
		h = withUsers{s.log.Handler(), rules}
	}
	if s.cfg.AuditLog != "" {
		h = h.WithAttrs([]slog.Attr{slog.String("node", s.id.nodeID)})
	}
	s.audit.trail = audit.New(slog.New(h))
	s.audit.opened.Store(true)
	s.onClose(func() error {
		s.audit.trail.Close()
		return nil
	})
}

// auditOwn writes down what this node has changed without being asked.
func (s *server) auditOwn(what string) {
	s.audit.trail.Write(audit.Event{Kind: audit.Changed, Node: s.id.nodeID, Details: slog.StringValue(what)})
}

// auditSilent writes down that this node, as the leader, has removed a member by itself.
func (s *server) auditSilent(member string, silent time.Duration) {
	if s.audit.opened.Load() { // as it is right after the node is open, and long before that can happen
		s.auditOwn(fmt.Sprintf("removed the member %s, which was silent for %v", member, silent))
	}
}

// audited writes down who asks next for certificates, or for the key that they are made with.
func (s *server) audited(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		n, _, isNode := s.caller(r)
		if isNode && r.Header.Get(api.HeaderForwardedBy) != "" { // which writes it down
			next.ServeHTTP(w, r)
			return
		}
		answer := &noted{ResponseWriter: w, status: http.StatusOK}
		next.ServeHTTP(answer, r)
		e := audit.Event{Kind: audit.Changed, From: r.RemoteAddr, Request: r.Method + " " + r.URL.Path, Status: answer.status, Node: n.ID}
		switch {
		case answer.status == http.StatusUnauthorized:
			e.Kind = audit.LoginFailed
		case answer.status == http.StatusForbidden:
			e.Kind = audit.Refused
		case answer.status >= http.StatusBadRequest:
			e.Kind = audit.NotChanged
		}
		if id, _, ok := credentials.ParseToken(strings.TrimPrefix(r.Header.Get("Authorization"), "Bearer ")); ok {
			e.Details = slog.GroupValue(slog.Uint64("token", id))
		}
		s.audit.trail.Write(e)
	})
}

// noted is an answer whose status is kept.
type noted struct {
	http.ResponseWriter
	status int
}

func (w *noted) WriteHeader(status int) {
	w.status = status
	w.ResponseWriter.WriteHeader(status)
}

// withUsers logs nothing in a cluster that has none.
type withUsers struct {
	slog.Handler
	rules func() *access.Rules
}

func (h withUsers) Enabled(ctx context.Context, l slog.Level) bool {
	return len(h.rules().Users()) > 0 && h.Handler.Enabled(ctx, l)
}

// shared lets several loggers write lines to one place.
type shared struct {
	mu sync.Mutex
	to io.Writer
}

func (w *shared) Write(line []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.to.Write(line)
}
