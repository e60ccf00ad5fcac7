//go:build !unix

package doctor

// sameDisk assumes that a log outside dir, reached through a link, is on another disk.
func sameDisk(dir, log string) bool {
	return dir == log || len(log) > len(dir) && log[:len(dir)] == dir
}
