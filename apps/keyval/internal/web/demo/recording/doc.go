// Package recording records the events of a cluster for pages that draw them live or replay
// them. It knows nothing about Raft and starts no goroutines.
//
// A [Recorder] folds each event into a [Picture] of the whole cluster. Every few hundred
// events it records the picture itself as a keyframe, so that a late reader needs only the
// retained events.
package recording
