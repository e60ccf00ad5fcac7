// Package mux implements the wire format of POST /stream, which multiplexes many operations
// over one request and their results over one response. docs/api.md describes the format for
// other languages.
//
// [Operation] and [Result] are the frames, used by both sides; [Conn] is the client side.
package mux
