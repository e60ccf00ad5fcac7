package program_test

import (
	"net"
	"os"
	"path/filepath"
	"testing"

	"github.com/forkbikash/keyval/apps/keyval/robustness/internal/harness"
)

// An invalid command line is rejected before anything is touched. The data directory is not even
// created.
func TestRejectsInvalidCommandLines(t *testing.T) {
	t.Parallel()
	type mistake struct {
		name  string
		args  []string
		words []string
	}
	free := freeAddr(t)
	tests := []mistake{
		{"log store", []string{"-log-store=blot", "./data"}, []string{"blot", "did you mean bolt?"}},
		{"forward", []string{"-forward=prox", "./data"}, []string{"prox", "proxy, redirect, reject"}},
		{"log level", []string{"-log-level=loud", "./data"}, []string{"loud", "debug, info, warn, error"}},
		{"log format", []string{"-log-format=xml", "./data"}, []string{"xml", "text, json"}},
		{"duration", []string{"-heartbeat-timeout=1 hour", "./data"}, []string{"-heartbeat-timeout", "unit"}},
		{"count", []string{"-snapshot-threshold=-1", "./data"}, []string{"-snapshot-threshold", "whole number"}},
		{"timings", []string{"-heartbeat-timeout=2s", "-election-timeout=1s", "./data"}, []string{"-election-timeout=1s", "at least as long"}},
		{"address", []string{"-haddr=11000", "./data"}, []string{"-haddr", "host:port"}},
		{"join", []string{"-join=https://" + free, "./data"}, []string{"-join", "-http-cert"}},
		{"id", []string{"-id=a/b", "./data"}, []string{"-id", "letters"}},
		{"flag", []string{"-log-stor=bolt", "./data"}, []string{"-log-stor", "did you mean -log-store?"}},
		{"flag's value", []string{"-id"}, []string{"-id=VALUE"}},
		{"subcommand", []string{"srve"}, []string{`"srve"`, "did you mean serve?"}},
		{"word", []string{"stauts"}, []string{`"stauts"`, "did you mean status?"}},
		{"two directories", []string{"./data", "./more"}, []string{"./more"}},
		{"flag after the directory", []string{"./data", "-id=a/b"}, []string{"-id", "letters"}},
		{"contradiction", []string{"-inmem", "-log-store=wal", "./data"}, []string{"-inmem", "-log-store=wal"}},
		{"one port for both", []string{"-haddr=" + free, "-raddr=" + free, "./data"}, []string{"-haddr", "-raddr", "different"}},
		{"wildcard HTTP address", []string{"-haddr=:11000", "./data"}, []string{"-haddr-adv=HOST:11000"}},
	}
	for _, flag := range []string{"-haddr", "-raddr", "-haddr-adv", "-raddr-adv", "-metrics-addr", "-join"} {
		tests = append(tests, mistake{"zone in " + flag, []string{flag + "=[::1%lo]:1", "./data"}, []string{flag, "IPv6 zone"}})
	}
	if remote := remoteAddr(t); remote != "" {
		tests = append(tests, mistake{"loopback toward a remote peer", []string{"-join=" + remote, "./data"}, []string{remote, "-raddr-adv"}})
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			dir := t.TempDir()
			untouched(t, dir)
			runIn(t, dir, tt.args...).expect(t, 2, tt.words...)
		})
	}
}

// Settings that only a backend can validate are rejected like any other usage error: in a new
// directory, in an existing empty one, and on a node that would otherwise wait for its cluster.
func TestRejectsInvalidBackendSettings(t *testing.T) {
	t.Parallel()
	_, port, err := net.SplitHostPort(freeAddr(t))
	if err != nil {
		t.Fatal(err)
	}
	nobody := freeAddr(t)
	for _, tt := range []struct {
		flag  string
		words []string
	}{
		{"-log-store=wal:segment=bogus", []string{"-log-store=wal", "segment=bogus", "64KiB"}},
		{"-log-store=bolt:bogus=1", []string{"-log-store=bolt", "bogus=1", "freelist=map|array"}},
		{"-log-store=pebble:cache", []string{"-log-store=pebble", "cache=SIZE"}},
		{"-log-store=inmem:x=1", []string{"-log-store=inmem", "no settings"}},
		{"-transport=tcp:bogus", []string{"tcp", "bogus", "pool=N"}},
		{"-raddr=:" + port, []string{":" + port, "-raddr-adv"}},
		{"-raddr=0.0.0.0:" + port, []string{"0.0.0.0:" + port, "-raddr-adv"}},
		{"-raddr=some-name", []string{"some-name", "HOST:PORT"}},
		{"-raddr=localhost:0", []string{"port 0", "-raddr-adv"}},
		{"-raddr-adv=0.0.0.0:" + port, []string{"0.0.0.0:" + port, "-raddr-adv"}},
	} {
		t.Run(tt.flag, func(t *testing.T) {
			t.Parallel()
			dir := t.TempDir()
			empty := filepath.Join(dir, "empty")
			if err := os.Mkdir(empty, 0o700); err != nil {
				t.Fatal(err)
			}
			untouched(t, dir)
			args := harness.Override([]string{errorsOnly, "-haddr", freeAddr(t), "-raddr", freeAddr(t), tt.flag})
			for _, more := range [][]string{{"./new/data"}, {"./empty"}, {"-join", nobody, "./new"}} {
				runIn(t, dir, append(args[:len(args):len(args)], more...)...).expect(t, 2, tt.words...)
			}
			if _, err := os.Stat(filepath.Join(empty, "LOCK")); err == nil {
				t.Error("it left a lock file")
			}
		})
	}
}
