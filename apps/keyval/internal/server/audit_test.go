package server

import (
	"bytes"
	"encoding/json"
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/forkbikash/keyval/apps/keyval/internal/base/cmdline"
	"github.com/forkbikash/keyval/apps/keyval/plugs"
	"github.com/forkbikash/keyval/core/access"
	"github.com/forkbikash/keyval/core/audit"
	"github.com/forkbikash/keyval/core/command/commandpb"
)

// auditedBy makes a server write an audit event, and returns its logs.
func auditedBy(t *testing.T, where string, rules *access.Rules) (stderr string) {
	t.Helper()
	var out bytes.Buffer
	cfg := Config{AuditLog: where}
	logs, done := cfg.queued(&out)
	s := &server{cfg: cfg, log: cfg.Logger(logs), logs: logs}
	s.id.NodeID = "node0"
	if err := s.openAudit(t.Context()); err != nil {
		t.Fatal(err)
	}
	s.openTrail(func() *access.Rules { return rules })
	s.audit.trail.Write(audit.Event{Kind: audit.Changed, User: "root"})
	if err := s.close(); err != nil {
		t.Fatal(err)
	}
	done()
	return out.String()
}

func TestAuditLogDestination(t *testing.T) {
	open := &access.Rules{}
	withRoot, _, err := open.Change(&commandpb.ChangeAccess{Change: &commandpb.ChangeAccess_AddUser{AddUser: &commandpb.User{Name: "root"}}}, 1)
	if err != nil {
		t.Fatal(err)
	}
	if got := auditedBy(t, "", open); got != "" {
		t.Errorf("a cluster without users logs %s", got)
	}
	if got := auditedBy(t, "", withRoot); !strings.Contains(got, "level=INFO msg=changed user=root") {
		t.Errorf("a cluster with users logs %s", got)
	}
	file := filepath.Join(t.TempDir(), "audit")
	isEvent := func(text string) bool {
		var e struct{ Event, Node string }
		return json.Unmarshal([]byte(text), &e) == nil && e.Event == "changed" && e.Node == "node0"
	}
	if got := auditedBy(t, auditToStderr, open); !isEvent(got) {
		t.Errorf("standard error has %s", got)
	}
	if got := auditedBy(t, file, open); got != "" {
		t.Errorf("beside its file, it logs %s", got)
	}
	if got, err := os.ReadFile(file); err != nil || !isEvent(string(got)) {
		t.Errorf("the file has %s, %v", got, err)
	}
	err = (&server{cfg: Config{AuditLog: t.TempDir()}, log: slog.New(slog.DiscardHandler)}).openAudit(t.Context())
	var exit cmdline.ExitError
	if !errors.As(err, &exit) || exit.Code != cmdline.ExitUsage || !strings.Contains(err.Error(), "-audit-log=") {
		t.Errorf("a directory gives %v", err)
	}
}

// The error and the example in keyval.env name a directory that the unit makes writable.
func TestAuditLogUnderSystemd(t *testing.T) {
	const file = "/var/log/keyval/audit.log"
	for _, cause := range []error{syscall.EROFS, fs.ErrPermission} {
		err := auditOpenError("/var/log/audit.log", &fs.PathError{Op: "open", Path: "/var/log/audit.log", Err: cause})
		if !strings.Contains(err.Error(), file) || !strings.Contains(err.Error(), "ReadWritePaths") {
			t.Errorf("got %v, want %s and ReadWritePaths", err, file)
		}
	}
	for name, line := range map[string]string{
		"deploy/package/keyval.service": "LogsDirectory=keyval",
		"deploy/package/keyval.env":     "#KEYVAL_AUDIT_LOG=" + file,
	} {
		if text, err := os.ReadFile("../../../../" + name); err != nil || !strings.Contains(string(text), "\n"+line+"\n") {
			t.Errorf("%s lacks %q: %v", name, line, err)
		}
	}
}

func TestAuditLogInNewDataDirectory(t *testing.T) {
	for _, tt := range []struct {
		log, beside string
		refused     bool
	}{
		{"audit.log", "audit.log.1.gz", false},
		{"access.jsonl", "access.jsonl-20270101", false},
		{"audit/node.log", "audit/other.log", false},
		{"audit.log", "thesis.txt", true},
	} {
		dir := filepath.Join(t.TempDir(), "node0")
		s := &server{cfg: Config{ID: "node0", Dir: dir, AuditLog: filepath.Join(dir, tt.log)}, plugs: plugs.Builtin(), addon: new(NoAddon), log: slog.New(slog.DiscardHandler)}
		if err := errors.Join(s.openAudit(t.Context()), os.WriteFile(filepath.Join(dir, tt.beside), nil, 0o600)); err != nil {
			t.Fatal(err)
		}
		if err := errors.Join(s.openStorage(t.Context()), s.close()); (err != nil) != tt.refused {
			t.Errorf("%+v: got %v", tt, err)
		}
	}
}
