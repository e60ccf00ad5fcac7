// Package operator tests that no procedure destroys the last copy of a write.
//
// The package consists of its tests. They play an operator who runs keyval's commands on two
// clusters of real processes while clients write, makes the usual mistakes, and does what keyval's
// messages recommend. A round starts new clusters, and runs the table of procedures in an order that
// a seed chooses. Each cluster has a node on each log store, and an odd seed secures both clusters.
// After each procedure:
//
//   - every node runs, or has exited with a command that brings it back;
//   - every acknowledged write is in its cluster, or in a file that a command named, unless the
//     procedure destroyed its last copy or accepted a documented loss;
//   - a cluster has no key that it should not have, and its members have the same state;
//   - answers about the past are right or unknown, and fencing tokens only grow;
//   - no revoked access has returned, unless a command has named its user.
//
// To add a procedure, add a row to the table in procedures_test.go. Its function runs commands, and
// tells the model in model_test.go what they may discard. A seed repeats the procedures and their
// choices, but not the timing of writes and elections.
package operator
