//go:build linux && long

package walkthrough

import (
	"strings"
	"testing"
)

// The program's token must suffice for the lock and the election that the page allows, and for no other.
func TestSecure(t *testing.T) {
	t.Parallel()
	const page, first = "docs/secure.md", "192.168.0.31"
	const asProgram = "sh -c 'KEYVAL_TOKEN=$(cat ~/frontend.token) keyval -endpoints 192.168.0.31:11000 "
	s := newSession(t)
	s.do("", install)
	before, after, _ := strings.Cut(read(t, page), "### Revoke access")
	s.follow(page, before)
	s.do(first, asProgram+"lock checkout true'")
	s.do(first, asProgram+"elect scheduler web-1 -- true'")
	s.do(first, asProgram+"lock scheduler true || true'", `keyval: user shop may not write the key "_locks/scheduler/...`)
	s.follow(page, after)
}
