// Package offline implements the commands that work on a stopped node's data directory: keyval log
// and keyval recover.
package offline
