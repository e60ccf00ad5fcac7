// Package examples holds the Go code of docs/recipes.md and docs/embedding.md. Each file is one
// block of a page. The tests run the code against real nodes, and compare it with the pages.
//
// Nothing imports the package. It is a single one so that its tests link the program only once.
package examples
