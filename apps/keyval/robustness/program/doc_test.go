// Package program_test tests the built keyval binary the way users run it: as processes
// that talk over real ports, keep real directories, and are killed with kill -9.
//
// What happens inside one process is tested beside the code. Here belongs what only
// whole processes show: a cluster's life from its first node to the replacement of a
// dead one, and the exit codes and messages of a mistaken command line. Without the
// build tag long there is one cluster for each important path. Each test has one of
// the durable log stores, and KEYVAL_TEST_MATRIX=full gives it all of them.
//
// A test that needs a certain leader transfers the leadership to it.
package program_test
