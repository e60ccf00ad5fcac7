// Package session is what the commands that connect to a cluster share. [Define] gives a command its
// connection flags, and runs it with a [Session]: the client, the arguments and the output. The package
// also reads keys and times from flags, asks for confirmation, and turns errors into advice and exit codes.
package session
