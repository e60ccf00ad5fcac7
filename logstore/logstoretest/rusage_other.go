//go:build !unix

package logstoretest

import (
	"io/fs"
)

// effortSoFar is unavailable here, so any store that exceeds the limit counts as hung.
func effortSoFar() effort { return effort{} }

// diskUsage returns the file's size, because its disk usage is unavailable here.
func diskUsage(file fs.FileInfo) int64 { return file.Size() }
