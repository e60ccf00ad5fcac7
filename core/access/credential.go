package access

import (
	"crypto/sha256"
	"encoding/hex"

	"github.com/cespare/xxhash/v2"

	pb "github.com/forkbikash/keyval/core/command/commandpb"
)

// A Credential identifies the token, password or certificate with which a user has authenticated, and
// reveals none of them. It accompanies a command, because the node that checked it may not have known
// of its revocation yet. The zero value stands for none, and is never revoked.
type Credential struct {
	Token uint64 // its id; 0 for a password or a certificate
	// Digest covers the hash of the secret, or the name in a certificate. After a restore, the same
	// ids may belong to other users and tokens.
	Digest uint64
}

// CredentialOf returns the credential that a command carries.
func CredentialOf(c *pb.Command) Credential { return Credential{c.GetToken(), c.GetCredentialDigest()} }

// TokenCredential returns the credential of a client that has presented t.
func TokenCredential(t *pb.Token) Credential {
	return Credential{t.GetId(), xxhash.Sum64(t.GetSecretHash()) | 1}
}

// PasswordCredential returns the credential of a client that has presented u's password.
func (u *User) PasswordCredential() Credential { return Credential{Digest: u.passwordDigest} }

// NameCredential returns the credential of a client whose certificate names u.
func (u *User) NameCredential() Credential { return Credential{Digest: u.nameDigest} }

// digest is never 0. It is part of the log's format, and must not change.
func digest(kind byte, text string) uint64 {
	return xxhash.Sum64(appendStrings([]byte{kind}, text)) | 1
}

// CheckCredential returns [ErrRevoked] unless c still belongs to u. It ignores whether a token has
// expired, which depends on a clock.
func (r *Rules) CheckCredential(u *User, c Credential) error {
	if c == (Credential{}) || c == u.PasswordCredential() || c == u.NameCredential() {
		return nil
	}
	if t, found := r.Token(c.Token); found && t.GetUser() == u.ID() && c == TokenCredential(t) {
		return nil
	}
	return ErrRevoked
}

// PasswordUser returns the id of the user from whose password a credential of u derives, or 0. A login
// derives from its user's password, and any other token from what created it.
func (r *Rules) PasswordUser(u *User, c Credential) uint64 {
	t, _ := r.Token(c.Token)
	if c == u.PasswordCredential() || t.GetKind() == pb.Token_KIND_LOGIN {
		return u.ID()
	}
	return t.GetPasswordUser()
}

// PasswordID identifies a password hash, so that clients can compare it with that in a backup. It
// reveals neither the hash nor its salt, so guesses cannot be tested against it. It is "" for no hash.
func PasswordID(hash string) string {
	if hash == "" {
		return ""
	}
	sum := sha256.Sum256([]byte(hash))
	return hex.EncodeToString(sum[:12])
}
