package fleet

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"strconv"
	"sync"
)

// Ports come from below the ephemeral range (32768 and up on Linux, 49152 elsewhere).
// Otherwise an outgoing connection could take the port of a node that is down or not yet
// listening.
const (
	firstPort  = 16 << 10
	rangeSize  = 256
	portRanges = 64
)

// portRange is a range of ports that this process reserves by listening on the first of them.
type portRange struct {
	reservation net.Listener
	first       int
	probe       func(addr string) error // fails if addr is in use

	mu    sync.Mutex
	given int // how many addresses were handed out
}

// reservePorts reserves a range that no other process has.
func reservePorts() (*portRange, error) {
	var err error
	for _, i := range rand.Perm(portRanges) {
		r := &portRange{first: firstPort + i*rangeSize, probe: CheckAddr}
		if r.reservation, err = net.Listen("tcp", loopback(r.first)); err == nil {
			return r, nil
		}
	}
	return nil, fmt.Errorf("reserve ports: %w", err)
}

var ownPorts = sync.OnceValues(reservePorts)

// FreeAddrs returns n free loopback addresses. While this process runs, FreeAddrs gives them
// to no other process, and reuses them in this one only after the rest of its range.
func FreeAddrs(n int) ([]string, error) {
	ports, err := ownPorts()
	if err != nil {
		return nil, err
	}
	return ports.free(n)
}

func (r *portRange) free(n int) (addrs []string, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for range rangeSize - 1 {
		if len(addrs) == n {
			return addrs, nil
		}
		addr := loopback(r.first + 1 + r.given%(rangeSize-1))
		r.given++
		if listenErr := r.probe(addr); listenErr != nil {
			err = errors.Join(err, listenErr)
			continue
		}
		addrs = append(addrs, addr)
	}
	if len(addrs) < n {
		return nil, fmt.Errorf("%d of %d addresses are free: %w", len(addrs), n, err)
	}
	return addrs, nil
}

func loopback(port int) string { return net.JoinHostPort("127.0.0.1", strconv.Itoa(port)) }
