// Package moment parses the times that users type on the command line, such as 03:12,
// yesterday 17:00 or 15m. It does not guess: an ambiguous time is an error that lists spellings to
// choose from.
package moment
