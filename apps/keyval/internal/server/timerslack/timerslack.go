// Package timerslack lets Go's scheduler sleep a little longer. While a thread waits for
// the disk or the network, the runtime polls for other work every 20 µs. Each wake-up is
// expensive on virtual CPUs, and a node under write load mostly waits.
//
// Importing the package changes nothing. Only [Relax] does.
package timerslack

import "time"

// relaxed is how late the kernel may wake a thread from a timed sleep. Other wake-ups are
// not delayed.
const relaxed = time.Millisecond
