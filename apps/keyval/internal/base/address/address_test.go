package address

import "testing"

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
