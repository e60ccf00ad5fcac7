package authority

import (
	"bytes"
	"crypto/sha256"
	"crypto/x509"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/forkbikash/keyval/client/api/pinned"
	"github.com/forkbikash/keyval/core/access"
	pb "github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/node"
	"github.com/forkbikash/keyval/transport/nodecert"
)

// joinValidity is the lifetime of a certificate that was issued for a join token.
const joinValidity = 10 * time.Minute

// An Origin records why a node that is not a member yet got its certificate. A member's certificate
// has the zero value. It is stored in the subject's organizational unit, which older releases
// ignore.
type Origin struct {
	Token uint64 // the id of a join token
	Key   bool   // the node has the authority's key, and signed the certificate itself
}

const (
	unitToken = "join token "
	unitKey   = "authority key"
)

func (o Origin) units() []string {
	switch {
	case o.Token != 0:
		return []string{unitToken + strconv.FormatUint(o.Token, 10)}
	case o.Key:
		return []string{unitKey}
	}
	return nil
}

func (o Origin) validity() time.Duration {
	if o.Token != 0 {
		return joinValidity
	}
	return validity // the holder of the key could sign a longer one anyway
}

// OriginOf returns the origin in a certificate.
func OriginOf(cert *x509.Certificate) (o Origin) {
	for _, unit := range cert.Subject.OrganizationalUnit {
		if id, ok := strings.CutPrefix(unit, unitToken); ok {
			o.Token, _ = strconv.ParseUint(id, 10, 64) // the authority wrote it
		}
		o.Key = o.Key || unit == unitKey
	}
	return o
}

// A Credential is what a node's certificate claims.
type Credential struct {
	nodecert.Node
	Origin Origin
	Key    *pb.MemberKey // the public key, and the authority that signed it
}

// CredentialOf reads a certificate that issuer has signed.
func CredentialOf(cert, issuer *x509.Certificate) (Credential, error) {
	n, named, err := nodecert.Of(cert)
	if err != nil {
		return Credential{}, err
	}
	if !named {
		return Credential{}, errors.New("its certificate names no node")
	}
	hash := sha256.Sum256(cert.RawSubjectPublicKeyInfo)
	return Credential{n, OriginOf(cert), &pb.MemberKey{Authority: pinned.Fingerprint(issuer), Hash: hash[:]}}, nil
}

// Standing is what the replicated state says about a credential.
type Standing int

const (
	// Ended means that the credential is known to be invalid.
	Ended Standing = iota
	// Unknown means that the state has no origin for the credential. The state may be behind.
	Unknown
	// Invited means that the node may ask to join, and do nothing else.
	Invited
	// Admitted means that the leader sends the node its log. The join may still fail, so the node may
	// renew its certificate and ask how others are, but act for no user.
	Admitted
	// Member means that the credential is that of a member.
	Member
)

// Reasons why a credential has ended.
var (
	ErrRemoved = errors.New("it was removed from the cluster: to join again, run keyval rejoin DIR on it")

	ErrOtherKey = errors.New("its certificate has a different key from the one that the cluster recorded: " +
		"restore its security directory, or stop it and run keyval rejoin DIR")

	ErrTokenEnded = errors.New("its join token has expired or was revoked: create another with keyval token join")
)

// Standing checks c against the replicated state. Both ports, renewal and the key exchange all decide by
// it. The error says why c has [Ended].
func (c Credential) Standing(r node.Registry, now time.Time) (Standing, error) {
	standing, err := c.standing(r, now)
	if err != nil {
		return Ended, fmt.Errorf("node %s is refused: %w", c.ID, err)
	}
	return standing, nil
}

func (c Credential) standing(r node.Registry, now time.Time) (Standing, error) {
	if r.Removed(c.Incarnation) {
		return Ended, ErrRemoved
	}
	if m, found := r.Member(c.ID); found && m.GetIncarnation() == c.Incarnation {
		// A key from another CA comes from a rotation, and is not recorded yet.
		if key := m.GetKey(); key.GetAuthority() == c.Key.GetAuthority() && !bytes.Equal(key.GetHash(), c.Key.GetHash()) {
			return Ended, ErrOtherKey
		}
		if m.GetJoining() && c.Origin.Token != 0 {
			return Admitted, nil
		}
		return Member, nil
	}
	switch {
	case c.Origin.Token != 0:
		return tokenStanding(r, c.Origin.Token, now)
	case c.Origin.Key:
		return Invited, nil
	}
	return Unknown, nil
}

func tokenStanding(r node.Registry, id uint64, now time.Time) (Standing, error) {
	if id > r.LastID() { // before the rules are read, which may be newer
		return Unknown, nil
	}
	rules := r.Access()
	t, found := rules.Token(id)
	if !found || !rules.MayJoin(t) || access.Expired(t, now) {
		return Ended, ErrTokenEnded
	}
	return Invited, nil
}
