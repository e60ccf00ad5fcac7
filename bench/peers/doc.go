// Command peers benchmarks keyval against other stores, taking turns on one machine.
//
// Each store runs as it would in production: in its own server processes, syncing each
// write, and with its usual client. In every turn a store starts from scratch, has the
// machine to itself, and runs the same workload as the others: the same keys, values,
// clients and number of nodes. The stores alternate, so that background load affects all
// of them. The results are in Go's benchmark format, from which make plots writes the tables.
//
// To add a store, add a [Peer] to the table in peer.go.
package main
