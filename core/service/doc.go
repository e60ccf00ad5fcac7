// Package service makes the decisions that all APIs of a node share. An API parses a call, takes it
// through these steps as a [Caller], and formats the result:
//
//  1. Authenticate: who is calling (authenticate.go).
//  2. Authorize: whether they may, by the table in package access (authorize.go).
//  3. Count the call against the rate limits (admit.go).
//  4. Route it: serve it here, or at the leader (leader.go).
//  5. Propose, or wait for the read barrier (propose.go).
//  6. Audit the outcome (admit.go).
//
// A call is authorized again after it has waited, because the rules may have changed. A long-lived
// call ends when its client loses access (stream.go, revoke.go).
//
// The package knows neither HTTP nor gRPC. It sees a client through [Proof], and the leader through
// [Link]. Package httpapi implements both, and creates the node's [Service].
package service
