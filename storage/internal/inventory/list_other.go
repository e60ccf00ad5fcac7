//go:build !linux

package inventory

import "io/fs"

// readInodes visits nothing, so each file is checked by itself.
func readInodes(string, func(name []byte, inode uint64)) {}

func hasInode(fs.FileInfo, uint64) bool { return false }
