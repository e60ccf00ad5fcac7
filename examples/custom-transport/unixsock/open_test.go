package unixsock_test

import (
	"os"
	"strings"
	"testing"

	"github.com/forkbikash/keyval/rafttransport"

	"github.com/forkbikash/keyval/examples/custom-transport/unixsock"
)

func TestOpenRefuses(t *testing.T) {
	file := sockets(t)()
	if err := os.WriteFile(file, []byte("precious"), 0o600); err != nil {
		t.Fatal(err)
	}
	for want, c := range map[string]rafttransport.Config{
		"want the absolute path": {Bind: "localhost:12000"},
		"at most 103 bytes":      {Bind: "/" + strings.Repeat("x", 103)},
		"takes none":             {Bind: "/tmp/node0.sock", Arg: "fast"},
		"address already in use": {Bind: file},
	} {
		if _, err := unixsock.Open(c); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%+v: got %v, want %q in it", c, err, want)
		}
	}
	if b, err := os.ReadFile(file); string(b) != "precious" {
		t.Errorf("the file at the address now has %q (%v)", b, err)
	}
}
