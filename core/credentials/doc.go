// Package credentials authenticates passwords and tokens.
//
// Passwords are stored as argon2id hashes, which are slow on purpose. Only a few are computed at a
// time, and results are cached. Wrong passwords are rate limited by name, by address and by both,
// and take the same work whether or not the user exists. Tokens are random and too long to guess,
// so a plain hash is enough.
//
// # Wrong passwords
//
// A correct password does not count toward a limit. A repeated wrong one counts once, and again
// after users, roles or tokens change. Names and addresses with five recent failures wait behind
// the others. A correct password is accepted within:
//
//   - 4 s, while one client at its address guesses other names;
//   - 6 s, while one client at its address guesses its name;
//   - 2 s, while many clients keep guessing the same few other names at its address, or its name at
//     the same few other addresses;
//   - no delay, while clients guess other names or at other addresses, if this node has accepted it
//     from its address before.
//
// A node cannot tell a user apart from many parallel clients at the same address that guess that
// name or a new name each time, or from a stream of new addresses that guess that name. They can
// fill the queue.
//
// A hash takes about 30 ms. A node computes two at a time, and wrong passwords use at most one CPU
// on average. If the hashing queue is full, the request gets 503 busy. A wrong password is hashed
// once for each bcrypt cost in use, and for up to four sets of argon2id parameters. One costly
// imported hash therefore slows all failed logins, until that user gets a new password.
package credentials
