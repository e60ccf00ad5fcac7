// Package transporttest checks a Raft transport against the behavior that hashicorp/raft
// relies on.
//
// It takes a [rafttransport.Opener] and requires only the contract of package
// rafttransport. An author writes one test function:
//
//	func TestTransport(t *testing.T) { transporttest.Run(t, mytransport.Open) }
//
// [Run] checks a table of rules, each with its own nodes on this machine. Each rule has a
// name, a description, and the function that misbehaves if the rule is broken. Rules that
// Raft does not rely on are advice: they are reported, and fail a test only if [RunWith] is
// told to be strict. [RunAt] is for transports whose addresses are not HOST:PORT.
//
// The last rules generate their steps from a seed. Several nodes send requests, pipelines and
// snapshots of all sizes at once, respond late or with errors, restart and change their addresses. A
// failure is shrunk to the few steps that repeat it, and names the seed for [SeedEnv].
//
// If a transport needs more than an address, such as certificates or settings, the
// author's Opener adds them to the [rafttransport.Config] it receives. A few rules set
// Config.TLS themselves. The Opener must then use it or return an error, or the test fails.
//
// The kit is for tests, and any module's tests may import it.
package transporttest
