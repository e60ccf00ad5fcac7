// Command keyval runs a node of a replicated key-value store. See keyval -h.
//
// A custom program needs only package app, and plugs for the table of its backends. The other
// packages implement the program. They remain importable for compatibility; new ones go under
// internal.
//
// # The program
//
//   - app: the command line, assembled from the node and the commands
//   - plugs: the table of log stores and transports
//   - cmdline: flags, environment variables, help, prompts and exit codes
//   - address: validation of node addresses
//   - manual: the manual page
//
// # A running node
//
//   - server: opens a node's parts, serves, and closes them
//   - bootstrap: forms one cluster from nodes that start together
//   - membership: joins a cluster, and keeps the node's record there current
//   - datadir: the data directory, its lock and its marker file
//   - internal/logcheck: refuses a log that is lost, or is not the node's
//   - snapshots: the snapshot files
//   - internal/snapshotname: the term and index in their names
//   - timerslack: fewer wakeups of an idle process
//
// # Security
//
//   - internal/ports: the listeners, their TLS modes, and rotation
//   - certs: certificate files, reloaded when they change
//   - authority: the cluster's own certificate authority
//   - hostcheck: protection against DNS rebinding
//
// # Compatibility with etcd
//
//   - etcdapi: etcd's v3 API, as gRPC and as JSON
//   - etcdflags: etcd's flags and configuration file
//   - etcdsource: reads an etcd cluster or snapshot, for imports
//
// # Observability
//
//   - metrics: Prometheus metrics
//   - internal/space: when the quota will be full, and which prefix is the cause
//   - tracing: OpenTelemetry traces
//   - timeline: recorded events, metrics and outages
//   - doctor: diagnoses a cluster or a machine
//   - internal/features: what a custom backend lacks
//   - ui: the web page
//
// # Commands
//
//   - clientcmd: commands that connect to a cluster, such as get and put
//   - offline: commands for a stopped node's data directory: log and recover
//   - archive: the continuous backup, and its replay
//   - internal/objectstore: directories and S3 buckets, for archives
//   - internal/accessdiff: who gains, loses or keeps access in a restore, an import or a recovery
//   - internal/storecheck: tries a log store before a command ranks or recommends it
//   - internal/scratch: names the temporary directories of commands in a data directory
//   - demo: the interactive Raft demo
//   - childprocess: runs a command while a lock is held
//   - interchange: file formats for import and export
//   - load: the load generator of keyval bench
//   - logins: saved logins
//   - moment: parses times such as "yesterday 17:00"
//
// # Tests
//
//   - fleet: runs clusters of real processes, for tests and benchmarks
//   - internal/freeport: checks that an address is free
//   - process: empty; the end-to-end tests of the binary are in apps/keyval/robustness/program
//   - walkthrough: generates docs/reference
package main
