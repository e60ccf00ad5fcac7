// Package app is the keyval program, with the backends that the caller chooses.
//
// A program with a custom backend takes three lines:
//
//	p := app.Builtin()
//	p.LogStores["mine"] = mystore.Open
//	app.Main(p)
package app
