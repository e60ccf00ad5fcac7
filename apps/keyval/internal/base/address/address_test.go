package address

import (
	"errors"
	"testing"
)

func TestKinds(t *testing.T) {
	for addr, want := range map[string]struct{ wildcard, loopback, remote bool }{
		":1":                 {wildcard: true},
		"0.0.0.0:1":          {wildcard: true},
		"[::]:1":             {wildcard: true},
		"localhost:1":        {loopback: true},
		"LocalHost.:1":       {loopback: true},
		"127.1.2.3:1":        {loopback: true},
		"[::ffff:7f00:1]:1":  {loopback: true},
		"10.0.0.1:1":         {remote: true},
		"[2001:db8::1]:1":    {remote: true},
		"node0.example:1":    {},
		"/run/keyval/node.0": {},
	} {
		got := struct{ wildcard, loopback, remote bool }{IsWildcard(addr), IsLoopback(addr), IsRemote(addr)}
		if got != want {
			t.Errorf("%s: got %+v, want %+v", addr, got, want)
		}
	}
}

func TestZoneIsRefused(t *testing.T) {
	url := func(s string) error {
		_, err := URL(s)
		return err
	}
	const addr = "[fe80::1%eth0]:1"
	for name, err := range map[string]error{
		"Check": Check(addr), "CheckReachable": CheckReachable(addr), "CheckRaft": CheckRaft(addr), "CheckHost": CheckHost("fe80::1%eth0"),
		"URL": url(addr), "URL with a scheme": url("http://[fe80::1%25eth0]:1"),
	} {
		if !errors.Is(err, errZone) {
			t.Errorf("%s: got %v, want %v", name, err, errZone)
		}
	}
	if err := Check("10.0.0.1%eth0:1"); err == nil {
		t.Error("an IPv4 address with a zone was accepted")
	}
	if err := CheckRaft("/run/keyval/100%"); err != nil {
		t.Errorf("a custom transport's address: %v", err)
	}
}

func TestURL(t *testing.T) {
	for of, want := range map[string]string{
		":11000": "http://localhost:11000", "http://node0:11000/": "http://node0:11000", "[::1]:1": "http://[::1]:1",
		"": "", "node0": "", "https://node0:1": "", "http://me@node0:1": "", "node0:0": "",
	} {
		if got, err := URL(of); got != want || (err == nil) != (want != "") {
			t.Errorf("%q: got %q, %v, want %q", of, got, err, want)
		}
	}
}
