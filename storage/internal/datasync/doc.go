// Package datasync syncs a file without its timestamps, where the system can.
package datasync
