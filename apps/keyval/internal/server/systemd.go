package server

import (
	"fmt"
	"net"
	"strings"
	"time"
)

// A NotifySocket is the value of NOTIFY_SOCKET. It is empty outside systemd.
type NotifySocket string

// notify sends a state to systemd, as in sd_notify(3): READY=1, STOPPING=1, or STATUS= with a line
// of text.
func (socket NotifySocket) notify(state string) {
	if socket == "" {
		return
	}
	conn, err := net.Dial("unixgram", string(socket))
	if err != nil {
		return // systemd notices missing notifications itself
	}
	defer conn.Close()
	if err := conn.SetWriteDeadline(time.Now().Add(time.Second)); err != nil { // its queue may be full
		return
	}
	state = strings.ReplaceAll(state, "\n", " ") // the state may quote text from other nodes
	_, _ = conn.Write([]byte(state))             // as above
}

// startExtension is how long systemd waits for the next notification from a starting node. The
// default start timeout is 90 seconds, and a long log on a slow disk may take more.
const startExtension = time.Minute

// extendStart keeps systemd from killing a node that is still loading its data, until stop is
// called.
func (socket NotifySocket) extendStart() (stop func()) {
	quit := make(chan struct{})
	go func() {
		tick := time.NewTicker(startExtension / 4)
		defer tick.Stop()
		for {
			socket.notify(fmt.Sprintf("EXTEND_TIMEOUT_USEC=%d", startExtension.Microseconds()))
			select {
			case <-tick.C:
			case <-quit:
				return
			}
		}
	}()
	return func() { close(quit) }
}
