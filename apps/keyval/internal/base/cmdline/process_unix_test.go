//go:build unix

package cmdline

import (
	"os"
	"os/signal"
	"syscall"
	"testing"
)

func TestHangupsNoLongerStopTheProgram(t *testing.T) {
	defer signal.Reset(syscall.SIGHUP)
	stops := make(chan os.Signal, 1)
	signal.Notify(stops, syscall.SIGHUP)
	hangups := Hangups()
	if err := syscall.Kill(os.Getpid(), syscall.SIGHUP); err != nil {
		t.Fatal(err)
	}
	<-hangups
	signal.Stop(stops) // waits until the signal has reached all channels
	if len(stops) > 0 {
		t.Error("the earlier handler got SIGHUP too")
	}
}
