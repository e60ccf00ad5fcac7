//go:build !linux

package syncprobe

import "os"

// datasync uses F_FULLFSYNC on macOS, as a durable store must.
func datasync(f *os.File) error { return f.Sync() }

// inMemory leaves a RAM disk to be recognized by its speed.
func inMemory(string) bool { return false }

func blocksWritten() int64 { return 0 }

func dirtyBlocks(string) int64 { return 0 }
