package authority

import (
	"crypto/rand"
	"crypto/x509"
	"errors"
	"io/fs"
	"os"
	"slices"

	"github.com/forkbikash/keyval/client/api/pinned"
	"github.com/forkbikash/keyval/transport/nodecert"
)

// Successor creates the CA that will replace a.
func (a *Authority) Successor() (*Authority, error) {
	next, err := New()
	if err != nil {
		return nil, err
	}
	template := *next.cert
	der, err := x509.CreateCertificate(rand.Reader, &template, a.cert, next.key.Public(), a.key)
	if err != nil {
		return nil, err
	}
	next.bridge, err = x509.ParseCertificate(der)
	return next, err
}

// Rotation returns the steps by which next replaces the current CA. All voters must take each step
// before any takes the following one. First they trust both CAs, then next signs, and finally only
// next is trusted. CAs left by an interrupted rotation stay trusted until the last step.
//
// Members take the authorities of the first step with [Folder.Prepare], and the other steps with
// [Folder.KeepKey], the second with the certificate of [Authority.IssueMember].
func (f Folder) Rotation(next *Authority) ([]Key, error) {
	now, err := f.Authority()
	if err != nil {
		return nil, err
	}
	before, err := f.authorities()
	if err != nil {
		return nil, err
	}
	before = slices.DeleteFunc(before, now.cert.Equal)
	latest := []*x509.Certificate{next.cert, next.bridge}
	var steps []Key
	for _, step := range []struct {
		signs *Authority
		trust []*x509.Certificate
	}{
		{now, slices.Concat([]*x509.Certificate{now.cert}, latest, before)},
		{next, slices.Concat(latest, []*x509.Certificate{now.cert}, before)},
		{next, latest},
	} {
		key, err := encodeKey(step.signs.key)
		if err != nil {
			return nil, err
		}
		steps = append(steps, Key{Key: string(key), Authorities: string(encodeAll(step.trust))})
	}
	return steps, nil
}

// Prepare starts a rotation on a member. The member also trusts the given CAs, and requests a
// certificate for a new key, so that a stolen copy of its folder does not match its next
// certificate. It keeps using its current certificate and CA.
func (f Folder) Prepare(authorities string, node nodecert.Node, hosts []string) (Request, error) {
	more, err := certificates([]byte(authorities))
	if err != nil {
		return Request{}, err
	}
	all, err := f.authorities()
	if err != nil {
		return Request{}, err
	}
	for _, a := range more {
		if !slices.ContainsFunc(all, a.Equal) {
			all = append(all, a)
		}
	}
	if err := errors.Join(f.Repair(), f.write(caCert, encodeAll(all))); err != nil {
		return Request{}, err
	}
	key, err := f.newKey(nextKey)
	if err != nil {
		return Request{}, err
	}
	r, err := requestFor(key, node, hosts)
	if err != nil {
		return Request{}, err
	}
	return Request{string(encodePEM(blockRequest, r.Raw))}, nil
}

// IssueMember returns the certificate that a member has asked for with [Folder.Prepare], in PEM.
func (a *Authority) IssueMember(r Request, member nodecert.Node) (string, error) {
	request, _, err := r.parse()
	if err != nil {
		return "", err
	}
	chain, err := a.sign(request, member, Origin{})
	return string(chain), err
}

// KeepKey installs the CAs and the key that another node has sent. The key belongs to the first CA.
// If k has no key, the node stops signing and only trusts the CAs.
func (f Folder) KeepKey(k Key) error {
	all, err := certificates([]byte(k.Authorities))
	if err != nil {
		return err
	}
	if k.Key == "" {
		err = f.remove(caKey) // present if the node used to vote
	} else {
		err = f.writeKey(k.Key, all[0])
	}
	if err != nil {
		return err
	}
	if err := f.write(caCert, encodeAll(all)); err != nil {
		return err
	}
	if k.Certificate != "" {
		if err := f.useNextKey(k.Certificate); err != nil {
			return err
		}
	}
	return f.repinRoot(all[0])
}

// writeKey runs before the CA's certificate is written. A rotation makes the node trust a CA before
// it delivers the key, so the two files always match.
func (f Folder) writeKey(text string, of *x509.Certificate) error {
	key, err := decodeKey([]byte(text))
	if err != nil {
		return err
	}
	if !key.PublicKey.Equal(of.PublicKey) {
		return errors.New("the key is not that of the first authority")
	}
	return f.write(caKey, []byte(text))
}

// onlyDistrusts reports whether the node trusts all the authorities already, and has its certificate from
// the first.
func (f Folder) onlyDistrusts(authorities string) bool {
	all, err := certificates([]byte(authorities))
	if err != nil {
		return false
	}
	trusted, err := f.authorities()
	if err != nil || slices.ContainsFunc(all, func(a *x509.Certificate) bool { return !slices.ContainsFunc(trusted, a.Equal) }) {
		return false
	}
	cert, err := f.Certificate()
	return err == nil && cert != nil && cert.CheckSignatureFrom(all[0]) == nil
}

// useNextKey replaces the node's certificate and then its key.
func (f Folder) useNextKey(certificate string) error {
	chain, err := certificates([]byte(certificate))
	if err != nil {
		return err
	}
	switch key, err := f.nextKeyOf(chain[0]); {
	case err != nil:
		return err
	case key == nil:
		return errors.New("the certificate is not for the key that this node has prepared")
	}
	if err := f.write(nodeCert, []byte(certificate)); err != nil {
		return err
	}
	return f.Repair()
}

// Repair installs the node's new key if its certificate is in place already. A node that stopped between
// the two files cannot start without it.
func (f Folder) Repair() error {
	cert, err := f.Certificate()
	if err != nil || cert == nil {
		return err
	}
	key, err := f.nextKeyOf(cert)
	if err != nil || key == nil {
		return err
	}
	if err := f.write(nodeKey, key); err != nil {
		return err
	}
	return f.remove(nextKey)
}

// nextKeyOf returns the prepared key in PEM if cert is for it, and nil otherwise.
func (f Folder) nextKeyOf(cert *x509.Certificate) ([]byte, error) {
	text, err := os.ReadFile(f.file(nextKey))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	key, err := decodeKey(text)
	if err != nil || !key.PublicKey.Equal(cert.PublicKey) {
		return nil, err
	}
	return text, nil
}

// repinRoot updates the administrator's token file with the fingerprint of the current CA.
func (f Folder) repinRoot(authority *x509.Certificate) error {
	text, err := os.ReadFile(f.RootToken())
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	token, err := pinned.Parse(string(text))
	if err != nil {
		return nil //nolint:nilerr // the user has replaced the file
	}
	token.Authority = pinned.Fingerprint(authority)
	return f.write(rootToken, []byte(token.String()+"\n"))
}
