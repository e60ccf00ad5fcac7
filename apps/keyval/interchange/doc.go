// Package interchange reads and writes keys and values in common file formats: keyval's JSON lines,
// JSON, CSV, .env, Java properties, and the exports of etcd, Consul and Redis.
//
// [NewReader] detects the format, and requires a [Format] if the input is ambiguous: it never
// guesses, and never silently drops what it does not understand. [NewWriter] writes files that the
// reader can read back. Both stream one key at a time, regardless of the file's size. The package
// does not depend on a cluster.
//
// Detection parses the beginning of the input with every format, and picks one only if all that
// succeed yield the same keys. The first field identifies the kind of JSON. An import needs memory
// only for the largest value and for detecting duplicate keys.
package interchange
