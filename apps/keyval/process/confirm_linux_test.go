//go:build long

package process_test

import (
	"strings"
	"testing"
)

// Commands that change how clients connect ask at a terminal, and only warn in a script.
func TestSecureAsksAtATerminal(t *testing.T) {
	t.Parallel()
	c := startCluster(t, "bolt", 1)
	addr := c.nodes[0].haddr
	term := openTerminal(t, c)
	do := func(command, answer string, want ...string) {
		t.Helper()
		term.shows("ready> ")
		term.types(`"$KEYVAL" ` + command + "; echo code=$?\n")
		if answer != "" {
			term.shows("(yes/no): ")
			term.types(answer)
		}
		for _, text := range want {
			term.shows(text)
		}
	}
	do("secure", "no\n", "nothing was changed", "code=2")
	do("secure", "\n", "nothing was changed", "code=2")
	do("access enable", "no\n", "nothing was changed", "code=2")
	c.nodes[0].put("still", "open")
	do("secure", "yes\n", "keyval login -fingerprint ", "https://"+addr, "the cluster is secured", "code=0")
	do("access disable", "no\n", "nothing was changed", "code=2")
	do("secure -off", "no\n", "nothing was changed", "code=2")

	for _, flags := range []string{addr, "http://" + addr, "https://" + addr, addr + " -ca " + c.nodes[0].security() + "/ca.crt"} {
		for _, command := range []string{"members", "status", "doctor"} {
			got := run(t, append([]string{command, "-endpoints"}, strings.Fields(flags)...)...)
			if want := "keyval login https://" + addr; got.code == 0 || !strings.Contains(got.stdout+got.stderr, want) {
				t.Errorf("%s -endpoints %s without a login: got %+v, want a failure with %q", command, flags, got, want)
			}
		}
	}

	do("access disable </dev/null", "", "warning: this turns off authentication", "code=0")
	do("secure -off -yes", "", "warning: this turns off TLS", "http://"+addr, "the cluster is open", "code=0")
}
