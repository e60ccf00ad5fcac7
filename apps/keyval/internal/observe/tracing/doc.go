// Package tracing sends request traces to an OpenTelemetry collector. Spans show what a node did
// for a request and how long it took, and are linked across nodes.
//
// Core reports events through hooks that are nil when tracing is off ([httpapi.Trace], and two in
// [node.Config]). This is the only package of keyval that imports the OpenTelemetry SDK. It sets no
// globals, so that several nodes can run in one process.
//
// Requests never wait for the collector; spans that it does not accept in time are dropped. Spans
// contain no values, key names or client addresses.
package tracing
