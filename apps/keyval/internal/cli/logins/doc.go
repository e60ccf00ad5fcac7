// Package logins maintains the command line's saved logins, in the file that client.ReadLogin
// reads.
package logins
