//go:build !linux

package timerslack

// Relax does nothing: only Linux has a timer slack.
func Relax() {}
