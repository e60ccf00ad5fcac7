// Package timeline records what happens on a node, and merges the records of a cluster's members
// into the response to GET /timeline.
//
// Each member has its own [Recorder], so that recording needs no quorum. It keeps events and
// samples in memory, and one goroutine copies them to two files. Nothing else waits for the disk,
// and no error of these files stops a node: the node needs nothing in them.
//
// An event from the log has the time at which the leader appended the entry, and an ID made of
// the entry's position. A replay, or another member, therefore produces the same event. Other
// events are one member's observations, which [Merge] combines and from which it derives outages.
package timeline
