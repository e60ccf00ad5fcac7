// Package core is the root of the module that implements a keyval node, apart from its log store and
// its transport. It imports no storage engine: a program passes those in, as apps/keyval does.
//
// Package node runs Raft, and package httpapi serves it. Package command encodes the entries of the log,
// and package fsm applies them to the replicated state. Package service makes the decisions that all
// APIs share. To run a node in another program, use package apps/keyval/embedded.
package core
