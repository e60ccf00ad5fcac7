// Package mux implements the wire format of POST /stream, which multiplexes many operations
// over one request and their results over one response. docs/api.md describes the format for
// other languages.
//
// [Operation] and [Result] are the frames, used by both sides; [Conn] is the client side.
//
// POST /watch carries many watches in the same frames. A watch has many results. It has a [Window], and so has the stream.
// [Watches] is the client side, and a [Feed] one of its watches.
package mux
