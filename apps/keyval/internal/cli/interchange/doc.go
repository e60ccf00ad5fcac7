// Package interchange reads and writes keys and values in common file formats: keyval's JSON lines,
// JSON, YAML, CSV, .env, Java properties, and the exports of etcd, Consul and Redis.
//
// [NewReader] detects the format, and requires a [Format] if the input is ambiguous: it never
// guesses, and never silently drops what it does not understand. [NewWriter] writes files that the
// reader can read back. Both stream one key at a time, regardless of the file's size, except that YAML
// is parsed in memory. The package does not depend on a cluster.
//
// Detection parses the beginning of the input with every format, and picks one only if all that
// succeed yield the same keys. The field names identify the kind of JSON. An import needs memory
// only for the largest value and for detecting duplicate keys.
//
// Nested JSON and YAML yield a key for each scalar, array and empty object. The key is the names that
// lead to it, joined with slashes. A scalar keeps its text, and the others become compact JSON.
// With the option index, as in "yaml:index", the elements of an array are named 0, 1 and so on.
package interchange
