package authority

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/forkbikash/keyval/apps/keyval/datadir"
)

// A Folder is where a node keeps what it has of its cluster's authority. Nobody else can read it.
//
//	ca.crt      the authorities that nodes have their certificates from; one, but while another takes over
//	ca.key      the key of one of them; only at voters
//	node.crt    this node's certificate, with that of its authority behind it
//	node.key    its key, which it keeps until the authority is replaced
//	next.key    the key that replaces it then
//	root.token  what the administrator of a new cluster logs in with
//	progress    how far the node is on its way from or to an open cluster
//	unfinished  there until a cluster that is being secured demands credentials
//
// Each file is replaced whole. The first is written last: without it the node is not secured yet.
type Folder string

const (
	caCert     = "ca.crt"
	caKey      = "ca.key"
	nodeCert   = "node.crt"
	nodeKey    = "node.key"
	nextKey    = "next.key"
	rootToken  = "root.token"
	unfinished = "unfinished"
)

// Exists says whether the node is of a secured cluster.
func (f Folder) Exists() bool {
	_, err := os.Stat(f.CA())
	return err == nil
}

// CA is the file with the authorities.
func (f Folder) CA() string { return f.file(caCert) }

// Cert is the file with the node's certificate.
func (f Folder) Cert() string { return f.file(nodeCert) }

// Key is the file with its key.
func (f Folder) Key() string { return f.file(nodeKey) }

// RootToken is the file that the administrator logs in with.
func (f Folder) RootToken() string { return f.file(rootToken) }

func (f Folder) file(name string) string { return filepath.Join(string(f), name) }

func (f Folder) write(name string, b []byte) error {
	if err := os.Mkdir(string(f), 0o700); err == nil {
		err = datadir.SyncDir(filepath.Dir(string(f)))
		if err != nil {
			return err
		}
	} else if !errors.Is(err, fs.ErrExist) {
		return err
	}
	return datadir.WriteFile(f.file(name), b)
}

// Begin notes that the cluster is to be given its first user, and is not before [Folder.Secure] was
// done.
func (f Folder) Begin() error { return f.write(unfinished, nil) }

// Finished says whether there is nothing that Begin has begun.
func (f Folder) Finished() bool {
	_, err := os.Stat(f.file(unfinished))
	return errors.Is(err, fs.ErrNotExist)
}

// GiveUp undoes Begin, for a node that joins a cluster instead.
func (f Folder) GiveUp() error { return f.remove(unfinished) }

// remove is done when there is no such file.
func (f Folder) remove(name string) error {
	err := os.Remove(f.file(name))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err == nil {
		err = datadir.SyncDir(string(f))
	}
	return err
}

// Keep has the node sign with a, which is the cluster's only authority.
func (f Folder) Keep(a *Authority) error {
	key, err := encodeKey(a.key)
	if err != nil {
		return err
	}
	if err := f.write(caKey, key); err != nil {
		return err
	}
	return f.write(caCert, encodePEM(blockCert, a.cert.Raw))
}

// Authority is the one that the node signs with; nil if it does not.
func (f Folder) Authority() (*Authority, error) {
	text, err := os.ReadFile(f.file(caKey))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	key, err := decodeKey(text)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", f.file(caKey), err)
	}
	all, err := f.authorities()
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil // the node ended in the middle of [Folder.Keep]
	}
	if err != nil {
		return nil, err
	}
	a := &Authority{key: key}
	for _, cert := range all {
		switch {
		case !key.PublicKey.Equal(cert.PublicKey):
		case cert.CheckSignatureFrom(cert) == nil:
			a.cert = cert
		default:
			a.bridge = cert
		}
	}
	if a.cert != nil {
		return a, nil
	}
	return nil, fmt.Errorf("%s is not the key of an authority in %s", f.file(caKey), f.CA())
}

func (f Folder) authorities() ([]*x509.Certificate, error) {
	text, err := os.ReadFile(f.CA())
	if err != nil {
		return nil, err
	}
	all, err := certificates(text)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", f.CA(), err)
	}
	return all, nil
}

// Certificate is the node's own; nil if it has none yet.
func (f Folder) Certificate() (*x509.Certificate, error) {
	chain, err := readChain(f)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	return chain[0], nil
}

// readChain is the node's certificate with those that it shows beside it.
func readChain(f Folder) ([]*x509.Certificate, error) {
	text, err := os.ReadFile(f.Cert())
	if err != nil {
		return nil, err
	}
	chain, err := certificates(text)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", f.Cert(), err)
	}
	return chain, nil
}

// nodeKey is the node's own, which is made the first time.
func (f Folder) nodeKey() (*ecdsa.PrivateKey, error) {
	text, err := os.ReadFile(f.Key())
	if err == nil {
		key, err := decodeKey(text)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", f.Key(), err)
		}
		return key, nil
	}
	if !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	return f.newKey(nodeKey)
}

func (f Folder) newKey(name string) (*ecdsa.PrivateKey, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, err
	}
	text, err := encodeKey(key)
	if err != nil {
		return nil, err
	}
	return key, f.write(name, text)
}
