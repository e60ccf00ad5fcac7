// Package peers holds what a node knows about the other members of its cluster, in one record per
// member. Only core/node and its components import it.
//
// A [Tracker] has no goroutines and no clock: callers pass the time. Heartbeats and appends take its
// lock, so it neither logs nor calls back while it holds that. It returns what the caller should report.
package peers
