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

	"github.com/forkbikash/keyval/apps/keyval/internal/disk/files"
	"github.com/forkbikash/keyval/client/api/pinned"
	pb "github.com/forkbikash/keyval/core/command/commandpb"
)

// A Folder is the directory with a node's certificates and keys. Only its owner can read it.
//
//	ca.crt       the CAs for node certificates; only one, except during a rotation
//	ca.key       the key of one of them; only on voters
//	node.crt     this node's certificate, followed by its CA's
//	node.key     its key, kept until the CA is rotated
//	next.key     the key that replaces it then
//	root.token   the administrator's token for a new cluster
//	progress     the node's step between plaintext and TLS
//	unfinished   exists until a cluster that is being secured requires authentication
//	provisional  exists until a node that was started with a token first becomes a member
//
// Each file is replaced atomically. ca.crt is written last: without it the node is not secured yet.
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

// Exists reports whether the node belongs to a secured cluster.
func (f Folder) Exists() bool {
	_, err := os.Stat(f.CA())
	return err == nil
}

// CA returns the path of the CA certificates.
func (f Folder) CA() string { return f.file(caCert) }

// Cert returns the path of the node's certificate.
func (f Folder) Cert() string { return f.file(nodeCert) }

// Key returns the path of the node's key.
func (f Folder) Key() string { return f.file(nodeKey) }

// RootToken returns the path of the administrator's token.
func (f Folder) RootToken() string { return f.file(rootToken) }

func (f Folder) file(name string) string { return filepath.Join(string(f), name) }

// damaged returns the error for a file of a folder whose contents are invalid.
func damaged(file string, err error) error {
	return fmt.Errorf("%s: %w: restore the file, or stop the node and run keyval rejoin DIR", file, err)
}

func (f Folder) write(name string, b []byte) error {
	if err := os.Mkdir(string(f), 0o700); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	// Even if the folder exists: an earlier call may have failed here.
	if err := files.SyncParent(string(f)); err != nil {
		return err
	}
	return files.WriteFile(f.file(name), b)
}

// Begin records that the cluster still needs its first user, until [Folder.Secure] completes.
func (f Folder) Begin() error { return f.write(unfinished, nil) }

// Finished reports whether no Begin is pending.
func (f Folder) Finished() bool {
	_, err := os.Stat(f.file(unfinished))
	return errors.Is(err, fs.ErrNotExist)
}

// Finish ends Begin: the cluster has its first user, or the node joins a cluster instead.
func (f Folder) Finish() error { return f.remove(unfinished) }

// remove succeeds if the file does not exist.
func (f Folder) remove(name string) error {
	err := os.Remove(f.file(name))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err == nil {
		err = files.SyncDir(string(f))
	}
	return err
}

// Keep stores a as the cluster's only CA, together with its key.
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

// Authority returns the CA that the node signs with, or nil if it has no key.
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
		return nil, damaged(f.file(caKey), err)
	}
	all, err := f.authorities()
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil // the node crashed during [Folder.Keep]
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
	return nil, fmt.Errorf("%s %w in %s", f.file(caKey), errForeignKey, f.CA())
}

var errForeignKey = errors.New("is not the key of an authority")

// DropForeignKey removes the CA key if it belongs to no trusted CA. That happens to a leader that
// fails while it secures a cluster, because its successor creates another CA.
func (f Folder) DropForeignKey() error {
	if _, err := f.Authority(); errors.Is(err, errForeignKey) {
		return f.remove(caKey)
	}
	return nil
}

func (f Folder) authorities() ([]*x509.Certificate, error) {
	text, err := os.ReadFile(f.CA())
	if err != nil {
		return nil, err
	}
	all, err := certificates(text)
	if err != nil {
		return nil, damaged(f.CA(), err)
	}
	return all, nil
}

// Certificate returns the node's certificate, or nil if it has none yet.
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

// readChain returns the node's certificate chain.
func readChain(f Folder) ([]*x509.Certificate, error) {
	text, err := os.ReadFile(f.Cert())
	if err != nil {
		return nil, err
	}
	chain, err := certificates(text)
	if err != nil {
		return nil, damaged(f.Cert(), err)
	}
	return chain, nil
}

// nodeKey returns the node's key, which it creates on first use.
func (f Folder) nodeKey() (*ecdsa.PrivateKey, error) {
	text, err := os.ReadFile(f.Key())
	if err == nil {
		key, err := decodeKey(text)
		if err != nil {
			return nil, damaged(f.Key(), err)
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

// Progress is a node's position in the steps between plaintext and TLS. A missing file means the
// last step: the cluster was founded with TLS.
type Progress struct {
	Step pb.Encryption `json:"step"`
	// Change is the last change of the cluster's encryption that the node has applied.
	Change uint64 `json:"change"`
	// Enforce means that authentication is to be enabled once all nodes are at the last step.
	Enforce bool `json:"enforce,omitempty"`
}

const progress = "progress"

// Progress returns what [Folder.SetProgress] stored.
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
		return Progress{}, damaged(f.file(progress), err)
	}
	return p, nil
}

// SetProgress stores the node's progress.
func (f Folder) SetProgress(p Progress) error {
	text, err := json.Marshal(p)
	if err != nil {
		return err
	}
	return f.write(progress, append(text, '\n'))
}

// Remove deletes the folder, which makes the node unsecured again.
func (f Folder) Remove() error {
	// Without the first file the others mean nothing, and without the second it is not missed.
	for _, name := range []string{caCert, nodeCert} {
		if err := f.remove(name); err != nil {
			return err
		}
	}
	if err := os.RemoveAll(string(f)); err != nil {
		return err
	}
	return files.SyncParent(string(f))
}

// Trusts reports whether the node trusts the CA with the given fingerprint. An empty fingerprint
// matches any CA.
func (f Folder) Trusts(fingerprint string) bool {
	all, err := f.authorities()
	return err == nil && (fingerprint == "" || slices.ContainsFunc(all, func(a *x509.Certificate) bool {
		return pinned.Fingerprint(a) == fingerprint
	}))
}

// AuthoritiesPEM returns the trusted CAs in PEM, or "" if the node has none.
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

	// lockedWithin is longer than a node needs to lock a folder that it has created.
	lockedWithin = time.Minute
)

// Temporary creates a folder for an in-memory node. The caller must close lock before removing the
// folder. Temporary also removes the folders of killed nodes, because they contain keys.
func Temporary() (f Folder, lock *flock.Flock, err error) {
	removeStale()
	dir, err := os.MkdirTemp("", temporaryName)
	if err != nil {
		return "", nil, err
	}
	lock = flock.New(filepath.Join(dir, lockName), flock.SetPermissions(0o600))
	return Folder(dir), lock, lock.Lock()
}

// removeStale removes the folders of killed nodes where it can. It cannot remove other users'
// folders.
func removeStale() {
	all, _ := filepath.Glob(filepath.Join(os.TempDir(), temporaryName+"*")) // the pattern is valid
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
