package authority

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"

	"github.com/forkbikash/keyval/client/api/pinned"
)

// provisional is the file that marks the others as made from a token, by a node that has never been
// a member. It has the fingerprint of the token's CA, a dot, and a hash of its secret.
const provisional = "provisional"

// fromToken lists the files that a node writes before it is a member, in the order of their removal.
var fromToken = []string{caCert, nodeCert, caKey, nodeKey, unfinished}

// Provision prepares the folder of a node without Raft state for the certificates that t leads to.
// Until [Folder.Confirm], a call with another token discards them, and reports that. It never
// discards other files, such as a former member's or those that the operator has put there.
func (f Folder) Provision(t pinned.Token) (discarded bool, err error) {
	mark := fmt.Sprintf("%s.%x\n", t.Authority, sha256.Sum256([]byte(t.Secret)))
	old, err := os.ReadFile(f.file(provisional))
	switch fingerprint, _, _ := strings.Cut(string(old), "."); {
	case errors.Is(err, fs.ErrNotExist):
		for _, name := range fromToken {
			if _, err := os.Lstat(f.file(name)); !errors.Is(err, fs.ErrNotExist) {
				return false, err
			}
		}
		return false, f.write(provisional, []byte(mark))
	case err != nil:
		return false, err
	case f.Exists() && !f.Trusts(fingerprint): // the operator has replaced the files
		return false, f.Confirm()
	case string(old) == mark && f.Exists():
		return false, nil
	}
	// The mark changes last, so that the next start finishes what a crash interrupts.
	for _, name := range fromToken {
		if err := f.remove(name); err != nil {
			return false, err
		}
	}
	return string(old) != mark, f.write(provisional, []byte(mark))
}

// Confirm ends [Folder.Provision]: the files are a member's, and no token replaces them.
func (f Folder) Confirm() error { return f.remove(provisional) }
