// Package server runs a node. [Flags] build its [Config]. [Serve] opens the ports, the data
// directory, the log store and the transport, ordered so that a mistake costs least, finds the
// cluster, and closes everything again on shutdown.
package server
