package main

// answer describes a rule that a published store breaks, and keyval's response.
type answer struct {
	store  string
	breaks []string // names of rules and of crash tests
	means  string   // what goes wrong
	fix    string   // what keyval does
}

func answers() []answer {
	all := storeAnswers()
	for _, store := range []string{"raft-boltdb", "raft-wal", "badger", "tidwall-wal", "pebblestore", "sqlitestore"} {
		all = append(all, answer{
			store,
			[]string{"FailStop"},
			"it accepts writes after one has failed",
			"the [guard](../log-stores.md#the-guard) refuses them",
		}, answer{
			store,
			[]string{"AtomicVote"},
			"Raft saves a vote in two calls, and a crash between them leaves the new term with the old candidate",
			"the [guard](../log-stores.md#the-guard) saves both in one write",
		})
	}
	return all
}

func storeAnswers() []answer {
	return []answer{
		{
			"raft-boltdb",
			[]string{"entry-not-reused"},
			"the decoder reuses buffers, so reading into the same variable changes the entry read before",
			"`boltstore` decodes each entry into new buffers",
		}, {
			"raft-boltdb",
			[]string{"cuts", "disk errors", "full disk"},
			"the name of a new file is never synced: a power failure may lose the whole log. POSIX leaves that to the program; ext4 happens to do it",
			"`boltstore` creates the file under a temporary name, syncs it, renames it and syncs the directory",
		}, {
			"raft-boltdb",
			[]string{"SafeRestart"},
			"it does not sync what it finds when it opens: after a kill, Raft acknowledges entries that a power failure then loses",
			"`boltstore` makes its file durable when it opens",
		}, {
			"raft-boltdb",
			[]string{"flipped bits"},
			"bbolt does not checksum its data, and returns a changed entry",
			"the [guard](../log-stores.md#the-guard) gives each entry a checksum",
		}, {
			"raft-boltdb",
			[]string{"torn writes"},
			"a power failure during creation leaves a file that cannot be opened",
			"as above: an incomplete file has its temporary name",
		}, {
			"raft-boltdb",
			[]string{"two-opens", "two-opens-harmless", "two-opens-read-only"},
			"by default, a second open blocks until the first is closed",
			"`boltstore` fails immediately",
		}, {
			"raft-wal",
			[]string{"cuts", "disk errors"},
			"the name of a segment created before a restart is never synced: a power failure loses its acknowledged entries",
			"`walstore` syncs the directory whenever it opens the log",
		}, {
			"raft-wal",
			[]string{"SafeRestart"},
			"it does not sync what it finds when it opens: after a kill, Raft acknowledges entries that a power failure then loses",
			"`walstore` makes the end of the log durable when it opens",
		}, {
			"raft-wal",
			[]string{"disk errors", "full disk"},
			"it goes on after a failed sync: after one in the deletion of a suffix, a power failure leaves earlier entries unreadable",
			"the [guard](../log-stores.md#the-guard) refuses all writes after one has failed",
		}, {
			"raft-wal",
			[]string{"prefix-unreadable"},
			"an entry truncated from the head stays readable until its whole segment is removed",
			"`walstore` returns only entries within the log's bounds",
		}, {
			"raft-wal",
			[]string{"delete-every-index"},
			"a range that ends above the last index removes nothing at the end",
			"`walstore` trims the range to the log first",
		}, {
			"raft-wal",
			[]string{"value-miss", "number-miss"},
			"a key that was never set reads as empty, without an error, as Raft documents",
			"`walstore` uses its own metadata store on the same file, which reports a missing key",
		}, {
			"raft-wal",
			[]string{"two-opens", "two-opens-harmless", "two-opens-read-only"},
			"a second open blocks until the first is closed",
			"`walstore` locks the directory, and fails immediately",
		}, {
			"raft-wal",
			[]string{"cuts", "torn writes"},
			"a power failure while a segment is sealed leaves a log that opens and refuses every append",
			"`walstore` finishes or undoes the sealing when it opens",
		}, {
			"raft-wal",
			[]string{"flipped bits"},
			"the checksum of an entry is not verified when it is read",
			"the [guard](../log-stores.md#the-guard) gives each entry a checksum, and verifies it",
		}, {
			"badger",
			[]string{"cuts", "torn writes", "disk errors"},
			"the name of a new file is never synced, nor is its size: after a power failure badger does not open, because a table is missing or a file is empty. POSIX leaves that to the program; ext4 happens to do it",
			"no store is built on badger",
		}, {
			"badger",
			[]string{"SafeRestart"},
			"after a kill or a failed sync, it opens with data that a power failure then loses, or does not open",
			"as above",
		}, {
			"badger",
			[]string{"random-batches"},
			"it refuses a transaction of 16 MiB, so a store on it would have to split large batches",
			"as above",
		}, {
			"badger",
			[]string{"full disk"},
			"on a full disk it retries forever, and neither writes nor `Close` return",
			"as above",
		}, {
			"badger",
			[]string{"flipped bits"},
			"damage in its write-ahead log is not reported, and acknowledged entries vanish",
			"no store is built on badger",
		}, {
			"badger",
			[]string{"no-directory"},
			"a missing directory is created, so a mistyped path gives an empty log",
			"as above",
		}, {
			"badger",
			[]string{"space"},
			"truncated entries keep their space until badger decides to compact their tables",
			"as above",
		}, {
			"badger",
			[]string{"close-while-reading"},
			"a read during `Close` panics",
			"as above",
		}, {
			"tidwall-wal",
			[]string{"torn writes", "full disk"},
			"it does not open if its last record is incomplete, as after a torn write or on a full disk",
			"no store is built on tidwall/wal",
		}, {
			"tidwall-wal",
			[]string{"cuts", "disk errors"},
			"it never syncs its directory: a power failure may lose a new file with its entries, or undo a deletion. ext4 hides only the first",
			"as above",
		}, {
			"tidwall-wal",
			[]string{"SafeRestart"},
			"it does not sync what it finds when it opens",
			"as above",
		}, {
			"tidwall-wal",
			[]string{"flipped bits"},
			"its records have no checksums",
			"as above",
		}, {
			"tidwall-wal",
			[]string{"no-directory", "two-opens", "two-opens-read-only", "two-opens-harmless"},
			"it creates a missing directory, and does not lock it",
			"as above",
		}, {
			"tidwall-wal",
			[]string{"read-after-close"},
			"our adapter keeps the values in memory, and returns them after `Close`",
			"as above",
		}, {
			"pebblestore",
			[]string{"flipped bits"},
			"damage at the end of the newest file is mistaken for a torn write, and acknowledged entries vanish",
			"the [guard](../log-stores.md#the-guard) keeps a high-water mark",
		}, {
			"bolt",
			[]string{"flipped bits"},
			"with the default guard, entries that were acknowledged in the last 100 ms before a crash can be damaged so that they read as never written",
			"`-log-guard=strict` closes this window",
		}, {
			"wal",
			[]string{"flipped bits"},
			"with the default guard, entries that were acknowledged in the last 100 ms before a crash can be damaged so that they read as never written",
			"`-log-guard=strict` closes this window",
		}, {
			"pebble",
			[]string{"flipped bits"},
			"with the default guard, entries that were acknowledged in the last 100 ms before a crash can be damaged so that they read as never written",
			"`-log-guard=strict` closes this window",
		}, {
			"sqlitestore",
			[]string{"flipped bits"},
			"SQLite has no checksums in its database, and mistakes damage in its write-ahead log for its end: entries change or vanish",
			"the [guard](../log-stores.md#the-guard) gives each entry a checksum, and keeps a high-water mark",
		}, {
			"sqlite",
			[]string{"flipped bits"},
			"with the default guard, entries that were acknowledged in the last 100 ms before a crash can be damaged so that they read as never written",
			"`-log-guard=strict` closes this window",
		}, {
			"raft.InmemStore",
			[]string{"delete-empty"},
			"after a deletion in an empty store the log begins at 1 and ends at the maximum uint64, so Raft cannot start on it after `RecoverCluster`",
			"`memstore` is a new implementation of the full contract",
		}, {
			"raft.InmemStore",
			[]string{"random", "random-batches", "random-volume"},
			"after a deletion that ends at a gap, the log's bounds name an entry that does not exist",
			"as above",
		}, {
			"raft.InmemStore",
			[]string{"delete-every-index"},
			"a deletion visits every index of its range, even absent ones, and may never finish",
			"`memstore` is a new implementation of the full contract",
		}, {
			"raft.InmemStore",
			[]string{"number-miss"},
			"a number that was never set reads as 0, without an error",
			"as above",
		}, {
			"raft.InmemStore",
			[]string{"entry-not-kept", "entry-not-lent", "value-not-kept", "value-not-lent"},
			"it retains and returns the caller's buffers, so changing one changes the log",
			"as above",
		}, {
			"raft.InmemStore",
			[]string{"read-after-close", "write-after-close"},
			"it has no Close",
			"as above",
		},
	}
}
