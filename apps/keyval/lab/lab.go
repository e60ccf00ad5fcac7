// Package lab has the parts of the program that benchmarks need, and holds the packages that run local
// clusters and load. None of them is promised to stay compatible.
package lab

import (
	"crypto/tls"
	"log/slog"
	"path/filepath"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/apps/keyval/internal/disk/snapshots"
	"github.com/forkbikash/keyval/apps/keyval/internal/security/certs"
)

// OpenSnapshots opens the program's snapshot store in a node's directory.
func OpenSnapshots(dir string) (raft.SnapshotStore, error) {
	return snapshots.Open(dir, slog.New(slog.DiscardHandler))
}

// LoopbackTLS creates an authority and one certificate in dir, and returns a configuration that the nodes on
// 127.0.0.1 can share for an hour. Call done when they have stopped.
func LoopbackTLS(dir string) (config *tls.Config, done func() error, err error) {
	ca, err := certs.CreateAuthority(dir, time.Hour)
	if err != nil {
		return nil, nil, err
	}
	authority, err := certs.OpenAuthority(dir)
	if err != nil {
		return nil, nil, err
	}
	files := certs.Files{CA: ca, Cert: filepath.Join(dir, "node.crt"), Key: filepath.Join(dir, "node.key")}
	if _, err := authority.Issue(files.Cert, files.Key, time.Hour, "127.0.0.1"); err != nil {
		return nil, nil, err
	}
	source, err := certs.Open(files, certs.Options{})
	if err != nil {
		return nil, nil, err
	}
	return source.TLS(), source.Close, nil
}
