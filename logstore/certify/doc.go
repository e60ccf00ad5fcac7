// Package certify builds a program that evaluates log stores for hashicorp/raft. The
// whole program is:
//
//	func main() {
//		certify.Main(certify.Store{Name: "mine", Open: mystore.Open})
//	}
//
// It checks each store against every rule of package logstoretest, simulates power loss,
// corrupts its files, and writes a table, a web page, a badge and JSON. It needs no test
// code, and survives anything a store does.
//
// A store passes only if every check that Raft relies on has run. Power loss needs Linux and FUSE;
// elsewhere, the verdict on a durable store is at best "not checked".
package certify
