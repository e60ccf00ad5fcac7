// Package corruption damages a node's files in every way that a disk, a crash or an
// operator can, starts the node, and checks that it returns no wrong data.
//
// The package consists of its tests. Each case is a copy of a small data directory with
// one change. A node that starts on it must have every acknowledged write, and must be in
// a later term than ever before, or it could vote twice. A node that does not start must
// report what is damaged. make corruption runs more cases, and prints a table of their outcomes.
package corruption
