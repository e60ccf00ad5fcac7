// Package conversion tests the move from etcd on clusters with a random past.
//
// Each seed runs a real etcd of three members through writes, leases, compactions, accepted and refused
// changes of members and users, restores, purged log files and kills, and may leave a member behind.
// keyval then starts on the directories, and etcd on a copy of them. keyval must have the same keys,
// history, leases, users and members. Or it must refuse without changing a file, as keyval etcd check
// predicted, and for a cause that docs/etcd.md lists.
//
// make etcd-conversion runs it on etcd 3.4 to 3.7. A seed fixes the steps, but not their timing.
package conversion
