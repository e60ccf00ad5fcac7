// Package service makes the decisions that all APIs of a node share. An API parses a call, takes it
// through these steps as a [Caller], and formats the result:
//
//  1. Authenticate: who is calling (authenticate.go).
//  2. Authorize: whether they may, by the table in package access (authorize.go).
//  3. Count the call against the rate limits (admit.go).
//  4. Route it: serve it here or at the leader, also across an election (leader.go, forward.go, order.go).
//  5. Propose, or wait for the read barrier (propose.go).
//  6. Audit the outcome (admit.go).
//
// When a step fails, [ProblemOf] gives the error its code (errors.go). Bodies in flight count toward
// one [Budget].
//
// A call is authorized again after it has waited, because the rules may have changed. A long-lived
// call ends when its client loses access (stream.go, revoke.go).
//
// The package does not know the protocol of a client, whom it sees through [Proof]. The owner of a node
// creates its [Service], and gives it to each API.
package service
