// Package interchange reads and writes keys and values in common file formats: keyval's JSON lines,
// JSON, YAML, CSV, .env, Java properties, and the exports of etcd, Consul and Redis.
//
// The format comes from [Options] or the file's extension. Without either, only JSON is read, whose
// field names identify its kind. A table's separator and header come from its first rows, and an
// ambiguous table is refused. [NewWriter] writes files that the reader can read back.
//
// Both stream one key at a time, except that YAML is parsed in memory. Otherwise an import needs memory
// only for the largest value and for detecting duplicate keys. The package does not depend on a cluster.
//
// Nested JSON and YAML yield a key for each scalar, array and empty object. The key is the names that
// lead to it, joined with slashes. A scalar keeps its text, and the others become compact JSON. A null
// has no key. With the option index, as in "yaml:index", the elements of an array are named 0, 1 and so on.
package interchange
