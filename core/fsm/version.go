package fsm

import "github.com/forkbikash/keyval/core/command"

// Versions of the log's entries, and what each changed in the state machine.
const (
	version1 = 1
	// Answers by key are counted, and remembered without large values.
	version2 = 2
	// There are users, to whom leases, sessions and answers belong, and limits of the
	// requests of each client.
	version3 = 3
	// Members can be kept from voting and from leading, and silent ones be removed. Clients can
	// choose the ids of leases, and compactions that forget nothing are remembered.
	version4 = 4
	// Settings that were set explicitly are known, and names can have colons. Transactions can read
	// and compare more, select keys, and refuse a revision as etcd does.
	version5 = 5
	// Members are bound to a key pair, and join tokens end with the permission of their owner.
	version6 = 6

	newest = command.Version
)

// since says whether entries of a version, or a later one, have been applied, this
// one included. Whatever changes what a command does, what the checksum covers or
// what a snapshot holds must ask it, and do as before until then.
//
// So it is the log that decides and not the build: all replicas change at the same
// entry, also when they repeat it after a restart, or begin with a snapshot from
// before. A node of an older release agrees with them up to that entry, and stops
// there. Entries of an older version may follow, from a leader that had not applied
// yet that newer ones are allowed; what began stays.
func (s *State) since(version uint32) bool { return s.version >= version }

// upgradeTo begins what the versions up to one bring.
func (s *State) upgradeTo(version uint32) {
	if s.since(version) {
		return
	}
	if !s.since(version2) {
		s.dedup.countAnswers()
	}
	s.version = version
}
