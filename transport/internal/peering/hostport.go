package peering

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"strconv"
	"strings"
	"syscall"
)

// Advertised returns the address that peers should dial, given bind and the optional
// advertise, or an error if peers could not use it. The address is returned verbatim: a
// host name is not resolved, so that it can move to another IP address.
func Advertised(bind, advertise string) (string, error) {
	host, port, err := split(bind)
	if err != nil {
		return "", fmt.Errorf("raft address %q: %w", bind, err)
	}
	if advertise != "" {
		if host, port, err = split(advertise); err != nil {
			return "", fmt.Errorf("advertised raft address %q: %w", advertise, err)
		}
		if err := reachable(host, port); err != nil {
			return "", fmt.Errorf("advertised raft address %q: %w: set -raddr-adv to the HOST:PORT at which peers reach this node", advertise, err)
		}
		return advertise, nil
	}
	if err := reachable(host, port); err != nil {
		return "", fmt.Errorf("raft address %q: %w: set -raddr-adv to the HOST:PORT at which peers reach this node", bind, err)
	}
	return bind, nil
}

// split splits HOST:PORT. It allows an empty host and port 0, which are valid for
// listening.
func split(addr string) (host string, port int, err error) {
	const want = "want HOST:PORT, such as localhost:12000 or [::1]:12000"
	host, service, err := net.SplitHostPort(addr)
	if err != nil {
		reason := err.Error()
		if addrErr := (*net.AddrError)(nil); errors.As(err, &addrErr) {
			reason = addrErr.Err
		}
		return "", 0, fmt.Errorf("%s; %s", reason, want)
	}
	if port, err = strconv.Atoi(service); err != nil || port < 0 || port > 65535 {
		return "", 0, fmt.Errorf("the port %q is not a number from 0 to 65535; %s", service, want)
	}
	if !isHost(host) {
		return "", 0, fmt.Errorf("%q is neither a host name nor an IP address; %s", host, want)
	}
	return host, port, nil
}

// isHost reports whether host could be a name or an IP address, so that a mistake such as
// a pasted URL is reported at startup rather than by endless failed lookups.
func isHost(host string) bool {
	if _, err := netip.ParseAddr(host); err == nil || host == "" {
		return true
	}
	const maxName = 253
	stray := strings.ContainsFunc(host, func(r rune) bool {
		switch {
		case r >= 'a' && r <= 'z', r >= 'A' && r <= 'Z', r >= '0' && r <= '9':
			return false
		}
		return r != '-' && r != '.' && r != '_'
	})
	return !stray && len(host) <= maxName
}

// reachable rejects addresses that no peer could dial.
func reachable(host string, port int) error {
	if port == 0 {
		return errors.New("peers cannot dial port 0")
	}
	if host == "" {
		return errors.New("it is a wildcard, which peers cannot dial")
	}
	ip, err := netip.ParseAddr(host)
	if err != nil {
		return nil
	}
	switch ip = ip.Unmap(); {
	case ip.IsUnspecified():
		return errors.New("it is a wildcard, which peers cannot dial")
	case ip.IsMulticast(), ip == netip.AddrFrom4([4]byte{255, 255, 255, 255}):
		return errors.New("it is a multicast or broadcast address")
	}
	return nil
}

// ListenError turns an error from listening on bind into a one-line message.
func ListenError(bind string, err error) error {
	if addressInUse(err) {
		return fmt.Errorf("raft address %s: address already in use: stop the process that listens there or choose another -raddr (%w)", bind, err)
	}
	return fmt.Errorf("raft address %s: %w", bind, err)
}

func addressInUse(err error) bool {
	// Windows has its own number for it, which syscall.EADDRINUSE does not match.
	const wsaAddrInUse = syscall.Errno(10048)
	var errno syscall.Errno
	return errors.As(err, &errno) && (errno == syscall.EADDRINUSE || errno == wsaAddrInUse)
}
