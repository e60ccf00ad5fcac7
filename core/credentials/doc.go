// Package credentials authenticates passwords and tokens.
//
// Passwords are stored as argon2id hashes, which are slow on purpose. Only a few are computed at a
// time, and results are cached. Wrong passwords are rate limited by name, by address and by both,
// and take the same work whether or not the user exists. Tokens are random and too long to guess,
// so a plain hash is enough.
package credentials
