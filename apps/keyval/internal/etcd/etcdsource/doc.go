// Package etcdsource reads the contents of an etcd at one revision: from its servers with
// [Dial], with [Open] from a snapshot that etcdctl has saved, or with [OpenDir] from the data
// directory of a member that is not running. [Survey] and [Download] tell what a conversion would
// find in a running one.
//
// Keys are returned in keyval's form. An empty etcd is at revision 1 and an empty keyval at 0,
// so every revision here is one lower than in etcd. The package does not talk to keyval
// clusters.
package etcdsource
