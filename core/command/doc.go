// Package command is the encoding of keyval's Raft log entries: a version byte,
// then a protobuf envelope of one or more commands. Single-key puts and deletes, the most common
// commands, have a hand-written codec for the same encoding.
//
// A node reads every version since the first. It writes the newest version that the cluster's
// replicated minimum allows, and stops with [ErrUnknownVersion] rather than skip what it cannot
// read. The schema and its generated code are in commandpb. Any package may import this one; it
// imports no other part of keyval.
package command
