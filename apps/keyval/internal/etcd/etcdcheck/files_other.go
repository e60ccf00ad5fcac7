//go:build !linux && !darwin

package etcdcheck

import "os"

// InUse reports whether etcd has locked a file of its log, which then cannot be read.
func InUse(log string) bool {
	f, err := os.Open(log)
	if err != nil {
		return true
	}
	defer f.Close() //nolint:errcheck // it is only read
	_, err = f.Read(make([]byte, 1))
	return err != nil
}

// CheckMovable returns nil: only the conversion finds out on this system.
func CheckMovable(string) error { return nil }
