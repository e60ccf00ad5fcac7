// Package manual generates a manual page from the help texts of a program's commands, so that the
// page always matches them.
package manual
