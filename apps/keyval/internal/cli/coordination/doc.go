// Package coordination has the commands for leases, locks and elections.
package coordination
