// Package audit writes the audit log, one line per event: failed logins, refused requests, and
// changes to users, roles, tokens, members or settings. No line contains a secret or a value.
//
// A [Trail] decides what is written, and a [File] writes it. Requests never wait for the disk.
package audit
