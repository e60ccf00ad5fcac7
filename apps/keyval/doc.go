// Command keyval runs a node of a replicated key-value store. See keyval -h.
//
// A custom program needs only package app, and plugs for the table of its backends. DESIGN.md, at the top
// of the repository, maps the others.
package main
