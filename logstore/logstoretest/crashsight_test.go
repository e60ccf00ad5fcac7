//go:build long && unix

package logstoretest

import (
	"errors"
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/forkbikash/keyval/logstore"
)

// serverEnv names a directory that stands for a database server. Children inherit it.
const serverEnv = "KEYVAL_TEST_SERVER"

func onServer(name string) (logstore.Store, error) {
	dir := filepath.Join(os.Getenv(serverEnv), fmt.Sprint(crc32.ChecksumIEEE([]byte(name))))
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	return openDiary(honest)(dir, logstore.Options{})
}

func linking(required bool, m crashMistake) logstore.Opener {
	return func(dir string, o logstore.Options) (logstore.Store, error) {
		if err := os.Symlink("diary", filepath.Join(dir, "current")); required && err != nil && !errors.Is(err, os.ErrExist) {
			return nil, err
		}
		return openDiary(m)(dir, o)
	}
}

func TestCrashOutOfSight(t *testing.T) {
	if os.Getenv(crashChildEnv) == "" {
		t.Setenv(serverEnv, t.TempDir())
	}
	for _, tc := range []struct {
		name string
		open logstore.Opener
		why  string // "" for a store that must fail
	}{
		{"on a server, by its path", func(dir string, _ logstore.Options) (logstore.Store, error) { return onServer(dir) }, "outside the directory"},
		{"on a server, by an id", func(dir string, _ logstore.Options) (logstore.Store, error) {
			id, err := os.ReadFile(filepath.Join(dir, "id"))
			if err != nil {
				id = []byte(dir)
				if err := os.WriteFile(filepath.Join(dir, "id"), id, 0o600); err != nil {
					return nil, err
				}
			}
			return onServer(string(id))
		}, "outside the directory"},
		{"needs a link", linking(true, honest), "symbolic links"},
		{"does without a link, and never syncs", linking(false, neverSyncs), ""},
		{"in the memory of the process", func(dir string, _ logstore.Options) (logstore.Store, error) {
			return onServer(fmt.Sprint(dir, os.Getpid()))
		}, ""},
	} {
		t.Run(tc.name, func(t *testing.T) {
			k := startCrash(t, tc.open)
			k.cutCount, k.seed, k.large, k.shrinkTime = 10, 1, false, 0
			got := k.survey(k.faults, cutsPart)[0]
			if broken := tc.why == ""; len(got.Failures) > 0 != broken || (got.NotChecked == "") != broken || !strings.Contains(got.NotChecked, tc.why) {
				t.Errorf("got %d failures, and not checked because %q; want %q", len(got.Failures), got.NotChecked, tc.why)
			}
		})
	}
}
