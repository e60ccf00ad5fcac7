// Package sim runs whole clusters in virtual time under random, overlapping faults, and
// verifies the clients' history with package check.
//
// The nodes are real core nodes with everything that the keyval program adds: the guard
// and stall detection of the log store, the HTTP API, joining and membership maintenance,
// and the Go client. Only their environment is simulated: a disk that loses unsynced
// writes, the Raft network (memtransport) and the HTTP network. Everything runs in a
// testing/synctest bubble, where half an hour takes seconds.
//
// The seed of a run selects its faults and the clients' operations. It does not make a run
// deterministic, because it does not control goroutine scheduling. A failed run therefore
// saves its events, and its seed is worth running many times.
package sim
