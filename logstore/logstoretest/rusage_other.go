//go:build !unix

package logstoretest

import (
	"io/fs"
)

// effortSoFar is not known here: who does not answer within the limit hangs.
func effortSoFar() effort { return effort{} }

// takes is the space that a file takes on its disk, or its size where that is not known.
func takes(file fs.FileInfo) int64 { return file.Size() }
