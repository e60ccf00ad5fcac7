// Package harness holds the rules for tests that start real processes.
//
//   - The program is built once: see [Main] and [Program].
//   - Addresses come from [Addr], and belong to one test until it ends.
//   - A child gets none of the caller's settings, and dies with its test: see [Start].
//   - No test asserts on time. It calls [Await], whose limit only a hang reaches.
//   - A test that lacks a program or a privilege is skipped, but fails in .ci/run: see [Need].
//   - CI runs one short test with each third-party program. The others call [SkipInCI].
//   - A failed test logs the ends of its nodes' logs, and keeps them: see [Dir].
//   - Nodes and clusters are those of package fleet. [StartCluster] starts one with keyval's flags, and
//     [NewEtcdCluster] configures one with etcd's.
package harness
