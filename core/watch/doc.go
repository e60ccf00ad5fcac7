// Package watch fans the changes of one node out to many watches, whatever API their clients use. A
// [Hub] detects when each watch has something to read, and lets only a few deliver at a time. A
// [Watch] then reads the changes from the node's history at the pace of its client, so nothing is
// queued for a slow one. [Chunks] encodes changes once for all watches that read them, in the API's
// own format.
//
// It knows neither HTTP nor the wire types. APIs over a node import it.
package watch
