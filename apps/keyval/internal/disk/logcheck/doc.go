// Package logcheck tells whether the log in a data directory is the one with which its node has voted and
// acknowledged entries. A member that runs with an empty log or with another can help to elect a leader
// that lacks acknowledged writes. The guard cannot notice that, because its mark is lost with the log.
//
// # A lost log
//
// An empty log beside a snapshot is healthy after Raft has installed that snapshot. But Raft saves a term
// before it stores anything of that term, so a store whose term is below its snapshot's has been lost.
// Only a recovery and the conversion of etcd's data write a snapshot without Raft. They are exempt until
// the node first runs, and [Stamp] then saves the snapshot's term.
//
// # Another log
//
// Before Raft starts, [Stamp] saves a stamp in the log store, and then a copy in DIR/owner.json. The stamp
// shows whose log it is. The copy shows that a log without that stamp is not the node's, and applies only to
// the incarnation, cluster and log directory that it names. Earlier releases, which know neither, can
// therefore recover, rejoin and migrate the directory.
//
// A log that only earlier releases have used is judged once, by the incarnation that its entries and the
// snapshot record for the node. That does not reveal the log of another member.
package logcheck
