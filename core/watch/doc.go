// Package watch fans the changes of one node out to many watches, whatever API their clients use. A
// [Hub] detects when each watch has something to read, and lets only a few deliver at a time. A
// [Watch] then reads the changes from the node's history at the pace of its client, so nothing is
// queued for a slow one. [Chunks] encodes changes once for all watches that read them, in the API's
// own format.
//
//   - Backpressure: a client holds only the chunk being sent. The HTTP API ends a watch whose client
//     reads nothing for 10 s; the etcd API, like etcd, does not.
//   - One goroutine serves all watches of a connection as a group. It can bring them to one
//     revision, as etcd's progress requests require.
//   - One goroutine scans the changes for all watches, and looks up ranges in an interval tree, so
//     idle watches do not slow writes. It never waits for a client, and changes that it has not
//     seen are retained beyond the history. A watch therefore never ends while its own changes
//     exist.
//   - 16 watches deliver at a time. During writes, every 2 ms of deliveries is followed by a pause
//     at least as long, or up to 16 times as long if there are few watches. Otherwise a change with
//     10,000 watchers would queue 10,000 deliveries before each step of a write. A group counts as one
//     watch, unless it asks for pauses with [Group.Pace].
//   - Accumulated changes are sent as one batch. The first change after a quiet period, and one
//     that is about to leave the history, are sent at once.
//   - [Limits] bound the number and the memory of the watches. No [Owner] gets all of either.
//   - An HTTP watch that shares no connection takes its own over, because the per-request state of
//     net/http would be more than half of an idle watch's memory.
//
// It knows neither HTTP nor the wire types. APIs over a node import it.
package watch
