// Package app is the keyval program. It assembles the command line from the node in package server,
// the commands in clientcmd and offline, and a few commands of its own.
//
// A program with a custom backend takes three lines:
//
//	p := app.Builtin()
//	p.LogStores["mine"] = mystore.Open
//	app.Main(p)
package app
