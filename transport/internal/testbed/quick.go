//go:build !long

package testbed

const long = false
