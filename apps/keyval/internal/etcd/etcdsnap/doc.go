// Package etcdsnap writes keyval's state as an etcd snapshot, which etcdutl and etcd 3.4 to 3.7
// accept, and reads back what such a snapshot holds beyond etcd's own data.
//
// A snapshot is a bbolt database followed by its SHA-256. It has one version of each key, and says
// that all earlier revisions are compacted. It has no members, which a restore adds, and no storage
// version, which would stop an older etcd.
//
// The database is streamed, not built with bbolt. That would need a temporary file as large as the
// state, on the disk whose syncs every write waits for, and on which a purge must find all copies.
package etcdsnap
