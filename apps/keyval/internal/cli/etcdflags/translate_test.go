package etcdflags

import (
	"errors"
	"testing"

	"github.com/forkbikash/keyval/apps/keyval/internal/base/cmdline"
)

func TestTranslate(t *testing.T) {
	for text, want := range map[string]string{
		"HTTP address -haddr=h:1: choose another -haddr":         "HTTP address --listen-client-urls=h:1: choose another --listen-client-urls",
		"name this host with -haddr-adv=HOST:1 (or -raddr-adv)":  "name this host with --advertise-client-urls=HOST:1 (or --initial-advertise-peer-urls)",
		"as in keyval -join=HOST:PORT, or leave out -join":       "as in keyval -join=HOST:PORT, or leave out --initial-cluster",
		"omit -join, or run keyval rejoin -join ADDR -plain DIR": "omit --initial-cluster, or run keyval rejoin -join ADDR -plain DIR",
		"node-id and -log-store and a - b":                       "node-id and -log-store and a - b",
		"give it -raft-ca again, or -plain to go on in the same": "give it --peer-trusted-ca-file again, or keyval -plain etcd to go on in the same",
	} {
		err := Translate(cmdline.Usagef("%s", text))
		if err.Error() != want {
			t.Errorf("got  %s\nwant %s", err, want)
		}
		if exit := (cmdline.ExitError{}); !errors.As(err, &exit) || exit.Code != cmdline.ExitUsage {
			t.Errorf("%s: the exit code is lost", text)
		}
	}
	if Translate(nil) != nil {
		t.Error("no error became one")
	}
}
