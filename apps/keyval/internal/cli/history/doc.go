// Package history has the commands that list, compare, revert and purge changes.
package history
