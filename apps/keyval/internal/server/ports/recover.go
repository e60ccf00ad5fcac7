package ports

import (
	"context"
	"fmt"

	"github.com/forkbikash/keyval/apps/keyval/internal/disk/datadir"
	"github.com/forkbikash/keyval/apps/keyval/internal/security/authority"
	"github.com/forkbikash/keyval/core/command"
)

// NeedsNewCA reports whether the node in dir needs [ReplaceLostCA] to become the only member of a new
// cluster: it is secured, but has no CA key to sign its certificate with. It changes nothing.
func NeedsNewCA(dir string) (bool, error) {
	f := authority.Folder(datadir.SecurityDir(dir))
	if !f.Exists() {
		return false, nil
	}
	own, err := f.Authority()
	if err != nil {
		return false, fmt.Errorf("%w: copy ca.key and ca.crt from a voter, or delete ca.key to continue with a new CA", err)
	}
	if own != nil {
		return false, nil
	}
	p, err := f.Progress()
	if err == nil && p.Step != required {
		err = fmt.Errorf("this node has no CA key, and its cluster was switching between plaintext and TLS: copy a voter's ca.key into %s, or save the data with keyval log backup and restore it into a new cluster", f)
	}
	return err == nil, err
}

// ReplaceLostCA gives the stopped node in dir a new CA. At its next start, the node signs its own
// certificate, records the CA in its cluster, and writes a token for root.
func ReplaceLostCA(dir string) error {
	f := authority.Folder(datadir.SecurityDir(dir))
	a, err := authority.New()
	if err != nil {
		return err
	}
	if err := f.Begin(); err != nil {
		return err
	}
	return f.Keep(a)
}

// recordNewCA records the CA of a single node that has replaced its cluster's. That revokes the join
// tokens.
func (c *clusterCA) recordNewCA(ctx context.Context) error {
	if e := c.node.State().Encryption(); e.Step != required || c.folder.Trusts(e.Authority) {
		return nil
	}
	own, err := c.folder.Authority()
	if err != nil || own == nil {
		return err
	}
	return c.propose(ctx, command.EncryptionStep(required, own.Fingerprint()))
}
