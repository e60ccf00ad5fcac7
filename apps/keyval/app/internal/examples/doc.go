// Package examples holds the Go code of docs/go.md and docs/custom-backends.md. A page shows each file,
// or links to it. The tests run the code against real nodes, and compare it with the pages.
//
// Nothing imports the package. It is a single one so that its tests link the program only once.
package examples
