// Package program_test tests the built keyval binary the way users run it: as processes
// that talk over real ports, keep real directories, and are killed with kill -9.
//
// What happens inside one process is tested beside the code. Here belongs what only
// whole processes show: a cluster's life from its first node to the replacement of a
// dead one, and the exit codes and messages of a mistaken command line. Without the
// build tag long there is one cluster for each important path. Each test has one of
// the durable log stores, and KEYVAL_TEST_MATRIX=full gives it all of them.
//
// No test asserts on time: each waits for what must come true, with a deadline that a
// busy machine does not reach. A test that needs a certain leader transfers the
// leadership to it. A failed test keeps the whole logs of its nodes in a directory
// that it names.
//
// KEYVAL_TEST_BINARY names a binary to test instead of building one, with the race
// detector when the tests have it.
package program_test
