// Package differential compares keyval with etcd. It sends random requests to a real etcd
// and to a keyval cluster, and compares their responses, their watch events and their
// final keys.
//
// The seed determines the requests of a run, so a failed run can be repeated:
//
//	go test -tags long ./differential -seed 7
//
// The table in known_test.go lists the intentional differences.
package differential
