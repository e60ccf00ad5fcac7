// Package robustness is the root of the module that tests whole keyval clusters under faults.
//
// Package process injects faults into real processes, and package sim into clusters in virtual time.
// Both run the clients of package workload, and package check verifies what those clients saw.
// README.md lists the other tests.
package robustness
