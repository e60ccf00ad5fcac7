package main

// answer describes a rule that a published store breaks, and keyval's response.
type answer struct {
	store  string
	breaks []string // names of rules and of crash tests
	means  string   // what goes wrong
	fix    string   // what keyval does
}

func answers() []answer {
	return []answer{
		{
			"raft-boltdb",
			[]string{"entry-not-reused"},
			"an entry that was read changes when the next is read into the same variable, since its decoder fills the buffers that it finds",
			"`boltstore` reads each into a fresh one",
		}, {
			"raft-boltdb",
			[]string{"cuts", "disk errors", "full disk"},
			"the name of a new file is never synced: after a loss of power the whole log may be gone, however much was acknowledged. POSIX leaves that to the program; ext4 happens to do it",
			"`boltstore` makes the file under another name, syncs it, renames it and syncs the directory before anyone sees it",
		}, {
			"raft-boltdb",
			[]string{"flipped bits"},
			"bbolt has no checksum over its data: an entry comes back changed",
			"the [guard](../log-stores.md#the-guard) gives each entry a checksum",
		}, {
			"raft-boltdb",
			[]string{"torn writes"},
			"a loss of power while the file is made leaves one that never opens again",
			"as above: a file that is not whole has no name yet",
		}, {
			"raft-boltdb",
			[]string{"two-opens", "two-opens-harmless", "two-opens-read-only"},
			"with its own defaults, a second open waits for the first to close, for ever",
			"`boltstore` says at once who has it",
		}, {
			"raft-wal",
			[]string{"cuts", "disk errors"},
			"the name of a segment that was made before a restart is never synced: after a loss of power it is gone, with the entries that were acknowledged in it",
			"`walstore` syncs the directory whenever it opens the log",
		}, {
			"raft-wal",
			[]string{"delete-prefix", "delete-first", "delete-below", "delete-prefix-across", "append-after-prefix", "many-cut", "cut-while-appending"},
			"an entry that was cut from the beginning can still be read, until its whole segment is removed",
			"`walstore` answers for what is in the log alone",
		}, {
			"raft-wal",
			[]string{"delete-every-index"},
			"a range that ends above the last index removes nothing at the end",
			"`walstore` trims the range to the log first",
		}, {
			"raft-wal",
			[]string{"value-miss", "value-exact-key", "number-miss"},
			"a key that was never set reads as empty, without an error",
			"`walstore` has a metadata store of its own, on the same file, that tells the two apart",
		}, {
			"raft-wal",
			[]string{"two-opens", "two-opens-harmless", "two-opens-read-only"},
			"a second open waits for the first to close, for ever",
			"`walstore` locks the directory, and says at once who has it",
		}, {
			"raft-wal",
			[]string{"cuts", "torn writes"},
			"a loss of power while a segment is sealed leaves a log that opens and refuses every append",
			"`walstore` finishes or undoes the sealing when it opens",
		}, {
			"raft-wal",
			[]string{"flipped bits"},
			"the checksum of an entry is not looked at when it is read",
			"the [guard](../log-stores.md#the-guard) gives each entry a checksum, and reads it",
		}, {
			"badger",
			[]string{"cuts", "torn writes", "disk errors"},
			"the name of a new file is never synced, nor is its size: after a loss of power badger does not open, for a table is missing or a file is empty. POSIX leaves that to the program; ext4 happens to do it",
			"no store is built on badger",
		}, {
			"badger",
			[]string{"full disk"},
			"it tries again for ever, and neither writes nor `Close` return",
			"as above",
		}, {
			"badger",
			[]string{"no-directory"},
			"a directory that is not there is made, so that a mistyped one is an empty log",
			"as above",
		}, {
			"badger",
			[]string{"space"},
			"what was cut keeps its space until badger compacts the tables that it is in, which is up to badger",
			"as above",
		}, {
			"badger",
			[]string{"close-while-reading"},
			"a read while it closes panics",
			"as above",
		}, {
			"pebblestore",
			[]string{"flipped bits"},
			"damage at the end of the newest file reads as a write that a crash cut short, and acknowledged entries vanish",
			"the [guard](../log-stores.md#the-guard) keeps a mark of what was acknowledged",
		}, {
			"wal",
			[]string{"flipped bits"},
			"with the default guard, entries that were acknowledged in the last 100 ms before a crash can be damaged so that they read as never written",
			"`-log-guard=strict` leaves no such window",
		}, {
			"pebble",
			[]string{"flipped bits"},
			"with the default guard, entries that were acknowledged in the last 100 ms before a crash can be damaged so that they read as never written",
			"`-log-guard=strict` leaves no such window",
		}, {
			"sqlitestore",
			[]string{"flipped bits"},
			"SQLite has no checksums in its database, and takes damage in its write-ahead log for the end of it: entries come back changed, or vanish",
			"the [guard](../log-stores.md#the-guard) gives each entry a checksum, and keeps a mark of what was acknowledged",
		}, {
			"sqlite",
			[]string{"flipped bits"},
			"with the default guard, entries that were acknowledged in the last 100 ms before a crash can be damaged so that they read as never written",
			"`-log-guard=strict` leaves no such window",
		}, {
			"raft.InmemStore",
			[]string{"delete-empty"},
			"after a deletion in an empty store the log begins at 1 and ends at 0",
			"`memstore` is written anew, to the same contract as the stores on disk",
		}, {
			"raft.InmemStore",
			[]string{"delete-every-index"},
			"a deletion visits every index of its range, there or not, and may take for ever",
			"as above",
		}, {
			"raft.InmemStore",
			[]string{"number-miss"},
			"a number that was never set reads as 0, without an error",
			"as above",
		}, {
			"raft.InmemStore",
			[]string{"entry-not-kept", "entry-not-lent", "value-not-kept", "value-not-lent"},
			"the caller's buffers are kept and handed out again: who changes one changes the log",
			"as above",
		}, {
			"raft.InmemStore",
			[]string{"read-after-close", "write-after-close"},
			"it has no Close",
			"as above",
		},
	}
}
