// Package fake is a single-node cluster for the client's tests and examples. It keeps keys and
// leases in maps and implements only what they need. Only tests import it.
package fake
