package cli

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/forkbikash/keyval/apps/keyval/plugs"
)

// apps/keyval/robustness/etcd/conversion tests the check on real members.
func TestEtcdCheckWithoutMember(t *testing.T) {
	dir := t.TempDir()
	wal := filepath.Join(dir, "member", "wal")
	if err := os.MkdirAll(wal, 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(wal, "0000000000000000-0000000000000000.wal"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	for _, tt := range []struct {
		flags string
		code  int
		want  []string
	}{
		{"--enable-v2 --peer-crl-file crl.pem --heartbeat-interval 50", 1, []string{"- --enable-v2: ", "- --peer-crl-file: ", "no effect here (--heartbeat-interval)", "cannot read", "will not work"}},
		{"--listen-client-urls unix://socket", 1, []string{"Unix sockets", "because the flags cannot be used"}},
		{"--other-data-dirs=" + t.TempDir(), 1, []string{"holds no data of etcd"}},
		{"--from-user root:secret", 2, []string{"do not put a password after the name"}},
		{"--from-ca", 2, []string{"--from-ca needs a value"}},
		{"--no-such-flag", 2, []string{"there is no flag --no-such-flag"}},
		{"-h", 0, []string{"--other-data-dirs DIR"}},
	} {
		var out strings.Builder
		code := runProgram(t.Context(), plugs.Builtin(), append([]string{"keyval", "etcd", "check", "--data-dir", dir}, strings.Fields(tt.flags)...), &out, &out)
		for _, want := range tt.want {
			if code != tt.code || !strings.Contains(out.String(), want) {
				t.Errorf("%s: got exit code %d and\n%s\nwant %d and %q", tt.flags, code, &out, tt.code, want)
			}
		}
	}
	if files, err := os.ReadDir(filepath.Join(dir, "member")); len(files) != 1 {
		t.Errorf("the directory has %v, %v, want only the log", files, err)
	}
}
