package authority

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/gofrs/flock"

	"github.com/forkbikash/keyval/apps/keyval/datadir"
	"github.com/forkbikash/keyval/client/api/pinned"
	pb "github.com/forkbikash/keyval/core/command/commandpb"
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

// Progress is how far a node is with the steps between plain text and TLS. Without a file it is
// at the end: the cluster was founded there.
type Progress struct {
	Step pb.Encryption `json:"step"`
	// Change is the last change of the cluster's encryption that the node has carried out.
	Change uint64 `json:"change"`
	// Enforce says that the cluster is to demand credentials once all nodes are at the end.
	Enforce bool `json:"enforce,omitempty"`
}

const progress = "progress"

// Progress returns what [Folder.SetProgress] has kept.
func (f Folder) Progress() (Progress, error) {
	p := Progress{Step: pb.Encryption_ENCRYPTION_REQUIRED}
	text, err := os.ReadFile(f.file(progress))
	if errors.Is(err, fs.ErrNotExist) {
		return p, nil
	}
	if err == nil {
		err = json.Unmarshal(text, &p)
	}
	if err == nil && (p.Step < pb.Encryption_ENCRYPTION_ACCEPTED || p.Step > pb.Encryption_ENCRYPTION_REQUIRED) {
		err = fmt.Errorf("there is no step %d", p.Step)
	}
	if err != nil {
		return Progress{}, fmt.Errorf("%s: %w", f.file(progress), err)
	}
	return p, nil
}

// SetProgress notes how far the node is.
func (f Folder) SetProgress(p Progress) error {
	text, err := json.Marshal(p)
	if err != nil {
		return err
	}
	return f.write(progress, append(text, '\n'))
}

// Remove has the node belong to an open cluster again.
func (f Folder) Remove() error {
	// Without this file the others mean nothing.
	if err := os.Remove(f.CA()); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if _, err := os.Stat(string(f)); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err := datadir.SyncDir(string(f)); err != nil {
		return err
	}
	return os.RemoveAll(string(f))
}

// Trusts says whether the cluster's authority is the one with a fingerprint. An empty one is any.
func (f Folder) Trusts(fingerprint string) bool {
	all, err := f.authorities()
	return err == nil && (fingerprint == "" || slices.ContainsFunc(all, func(a *x509.Certificate) bool {
		return pinned.Fingerprint(a) == fingerprint
	}))
}

// AuthoritiesPEM are those that the cluster's nodes trust, in PEM; empty if the node has none.
func (f Folder) AuthoritiesPEM() string {
	text, err := os.ReadFile(f.CA())
	if err != nil {
		return ""
	}
	return string(text)
}

const (
	temporaryName = "keyval-security-"
	lockName      = "LOCK"

	// lockedWithin is more than a node needs to lock the folder that it has made.
	lockedWithin = time.Minute
)

// Temporary makes a folder for a node that keeps everything in memory. Whoever removes it closes lock
// before. What nodes have left that were killed is removed: there are keys in it.
func Temporary() (f Folder, lock *flock.Flock, err error) {
	removeLeft()
	dir, err := os.MkdirTemp("", temporaryName)
	if err != nil {
		return "", nil, err
	}
	lock = flock.New(filepath.Join(dir, lockName), flock.SetPermissions(0o600))
	return Folder(dir), lock, lock.Lock()
}

// removeLeft removes what it can. Folders of other users are theirs.
func removeLeft() {
	all, _ := filepath.Glob(filepath.Join(os.TempDir(), temporaryName+"*")) // the pattern is right
	for _, dir := range all {
		name := filepath.Join(dir, lockName)
		info, err := os.Lstat(name)
		if err != nil || time.Since(info.ModTime()) < lockedWithin {
			continue
		}
		lock := flock.New(name, flock.SetFlag(os.O_RDWR))
		if free, err := lock.TryLock(); err == nil && free {
			_ = os.RemoveAll(dir)
		}
		_ = lock.Close()
	}
}
