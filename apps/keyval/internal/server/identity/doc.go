// Package identity decides whether a node may serve, and as which member.
//
//	the node finds                            it then                             in
//
//	As it starts:
//	a damaged log or snapshot                 exits, or with -auto-rejoin rejoins ../autorejoin.go
//	another node's log                        exits                               disk/logcheck
//	a lost log                                exits, or with seeds joins anew     disk/logcheck
//	that it is contested                      as for a claim during a trial       trial.go
//	its data                                  restarts as the same member         find.go
//	  and another cluster at -join            exits, unless that one is wiped     find.go
//	  and a rival at -join                    exits                               rival.go
//	no data, and a record of keyval rejoin    joins only the recorded cluster     record.go
//	no data, although it was a member         joins once there is a leader        find.go
//	  but no seeds                            exits                               find.go
//	no data, and seeds                        forms or joins a cluster            find.go
//	no data, no seeds, and a claim            joins its former cluster            formercluster.go
//	  but it is unnamed                       exits                               formercluster.go
//	no data, no seeds, and no claim           founds a cluster, on trial          find.go
//
//	While it runs:
//	a claim during the trial                  is contested: rejoins, or exits     trial.go
//	                                          if it is unnamed or was written to
//	a claim after the trial                   warns                               formercluster.go
//	a rival at -join                          exits, or the rival does            rival.go
//	that it was removed                       exits                               ../membership/keeper.go
//	that its directory has vanished           halts                               vanished.go
//	that it is a copy                         halts                               core/node/copies.go
//	that it is displaced                      does not vote until caught up       core/node/copies.go
//	a request of a copy                       refuses it                          core/node/copies.go
//	a request of another cluster              refuses it                          raftguard/othercluster.go
//
// DESIGN.md's glossary defines the terms. A node that halts neither votes nor acknowledges writes, but keeps
// running. Only package server imports this one.
package identity
