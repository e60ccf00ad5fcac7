// Package transporttest checks a Raft transport against the behavior that hashicorp/raft
// relies on.
//
// It takes a [rafttransport.Opener] and requires only the contract of package
// rafttransport. An author writes one test function:
//
//	func TestTransport(t *testing.T) { transporttest.Run(t, mytransport.Open) }
//
// [Run] checks a table of rules, each with its own nodes on this machine. Each rule has a
// name, a description, and the function that misbehaves if the rule is broken. [RunAt] is
// for transports whose addresses are not HOST:PORT. [Bench] benchmarks one transport, and
// [BenchCompare] several side by side.
//
// If a transport needs more than an address, such as certificates or settings, the
// author's Opener adds them to the [rafttransport.Config] it receives.
//
// The kit is for tests, and any module's tests may import it.
package transporttest
