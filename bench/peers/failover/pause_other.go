//go:build !unix

package main

import "errors"

func pause(int) (resume func() error, err error) {
	return nil, errors.New("this system cannot freeze a process: choose other faults with -run")
}
