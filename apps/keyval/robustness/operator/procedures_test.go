//go:build linux && long

package operator

// procedure is something that an operator does to a cluster, rightly or by mistake. It begins with
// all nodes serving and the clients writing. Afterwards the round starts the nodes that are down,
// follows their advice, resumes the clients, and checks both clusters.
type procedure struct {
	name string
	run  func(*cluster)
}

var procedures = []procedure{
	{"change the settings, a quota and the leases", (*cluster).configure},
	{"restore a backup", restoreOwn},
	{"restore a backup with its users, and undo it", restoreAccess},
	{"restore the other cluster's backup, and undo it", restoreForeign},
	{"restore a file that is no whole backup", restoreDamaged},
	{"kill a restore, and repeat it", restoreInterrupted},
	{"restore and import a state that does not fit in memory", restoreTooLarge},
	{"undo an earlier restore or import", undoEarlier},
	{"import the other cluster", importOther},
	{"restart a node", restartOne},
	{"restart every node at once", restartAll},
	{"replace a node's disk", wipeOne},
	{"lose a node's log directory, and find it again", loseLog},
	{"delete a running node's directory", vanishOne},
	{"delete every running node's directory", vanishAll},
	{"remove the wrong member", removeOne},
	{"rejoin a healthy node", rejoinOne},
	{"rejoin most nodes at once", rejoinAll},
	{"start a node with the other cluster's addresses", joinOther},
	{"restart nodes at each other's addresses", moveNodes},
	{"start copies of machines beside them", rehearse},
	{"recover after losing two disks", recoverSurvivor},
	{"recover the wrong node", recoverStale},
	{"recover every node", recoverAll},
	{"recover a node of a working cluster", recoverNeedlessly},
	{"lose every disk, and restore a nightly or older backup", rebuildFromBackup},
	{"lose every disk, and import a snapshot of etcdctl", rebuildFromSnapshot},
	{"restore the wrong moment from an archive, and then the right one", restoreFromArchive},
	{"lose every disk while the archiver runs, and restore its archive", rebuildFromArchive},
	{"delete all keys, and revert them from an archive", revertFromArchive},
	{"recover a node that is behind the archive", recoverBehindArchive},
	{"roll back every disk while the archiver runs, and restore its archive", rollBackBehindArchive},
	{"let a clone archive into the same place", archiveClone},
}
