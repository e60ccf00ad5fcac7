// Package etcdapi serves etcd's v3 API on top of a node, as gRPC and as JSON under /v3/.
// Wherever etcd's clients depend on error texts, codes or ordering, it matches them exactly.
//
// It runs on the port of package httpapi. Both are given the node's service, which has the watches, and
// decides about users, permissions, limits, forwarding and the codes of errors.
//
// An empty etcd is at revision 1 and an empty keyval at 0, so every
// revision here is one higher than over HTTP.
//
// Calls that keyval does not support return Unimplemented and name the keyval equivalent.
package etcdapi
