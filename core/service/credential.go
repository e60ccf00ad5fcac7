package service

import (
	"encoding/binary"
	"encoding/hex"

	"github.com/forkbikash/keyval/core/access"
)

// formatCredential returns the [Credentials.Checked] for c: two 64-bit numbers in hexadecimal.
func formatCredential(c access.Credential) string {
	if c == (access.Credential{}) {
		return ""
	}
	var raw [16]byte
	var text [32]byte
	binary.BigEndian.PutUint64(raw[:], c.Token)
	binary.BigEndian.PutUint64(raw[8:], c.Digest)
	hex.Encode(text[:], raw[:])
	return string(text[:])
}

// parseCredential reverses formatCredential.
func parseCredential(text []byte) (c access.Credential, ok bool) {
	var raw [16]byte
	if len(text) != hex.EncodedLen(len(raw)) {
		return c, len(text) == 0
	}
	_, err := hex.Decode(raw[:], text)
	return access.Credential{Token: binary.BigEndian.Uint64(raw[:]), Digest: binary.BigEndian.Uint64(raw[8:])}, err == nil
}
