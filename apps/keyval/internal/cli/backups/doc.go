// Package backups has the commands that write, verify and restore backups and archives.
package backups
