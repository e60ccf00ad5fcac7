package address

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"net/url"
	"strconv"
	"strings"
	"unicode"
)

// Check validates HOST:PORT. An empty HOST means every interface.
func Check(s string) error {
	if strings.Contains(s, "://") {
		return errors.New("expected host:port, without a scheme")
	}
	host, port, err := net.SplitHostPort(s)
	if err != nil {
		if strings.Count(s, ":") > 1 && !strings.ContainsAny(s, "[,") {
			return errors.New("put an IPv6 address in brackets, such as [::1]:11000")
		}
		return errors.New("expected host:port, such as localhost:11000")
	}
	if hasZone(host) {
		return errZone
	}
	if strings.ContainsFunc(host, notInHost) || strings.HasPrefix(host, "-") {
		return fmt.Errorf("%q is not a host", host)
	}
	return checkPort(port)
}

// CheckHost validates a host name or an IP address.
func CheckHost(s string) error {
	if hasZone(s) {
		return errZone
	}
	if _, err := netip.ParseAddr(s); err == nil {
		return nil
	}
	if _, _, err := net.SplitHostPort(s); err == nil {
		return errors.New("expected a host without a port")
	}
	if s == "" || strings.ContainsFunc(s, notInHost) || strings.Contains(s, ":") || strings.HasPrefix(s, "-") {
		return fmt.Errorf("%q is not a host", s)
	}
	return nil
}

var errZone = errors.New("an IPv6 zone names an interface of one machine, so others cannot use the address: give an address that needs no zone, or a host name")

// hasZone reports whether host is an IPv6 address with a zone, such as fe80::1%eth0.
func hasZone(host string) bool {
	ip, err := netip.ParseAddr(host)
	return err == nil && ip.Zone() != ""
}

func notInHost(r rune) bool {
	return unicode.IsSpace(r) || unicode.IsControl(r) || strings.ContainsRune(`/\?#@[],%`, r)
}

func checkPort(port string) error {
	n, err := strconv.ParseUint(port, 10, 16)
	if err != nil {
		return fmt.Errorf("port %q is not a number from 1 to 65535", port)
	}
	if n == 0 {
		return errors.New("port 0 would change at each start: use a number from 1 to 65535")
	}
	return nil
}

// CheckReachable validates a HOST:PORT that can be advertised to other nodes.
func CheckReachable(s string) error {
	if err := Check(s); err != nil {
		return err
	}
	if IsWildcard(s) {
		return errors.New("it means all interfaces and cannot be connected to: use this host's name or address")
	}
	return nil
}

// CheckRaft rejects only addresses that no transport could use. The format is up to the
// transport.
func CheckRaft(s string) error {
	host, _, _ := net.SplitHostPort(s) // empty for another format
	switch {
	case hasZone(host):
		return errZone
	case s == "":
		return errors.New("expected an address, such as localhost:12000")
	case strings.ContainsFunc(s, unicode.IsControl) || strings.TrimSpace(s) != s:
		return errors.New("an address must not contain control characters or surrounding spaces")
	case s[0] == '-':
		return errors.New("an address cannot begin with a dash: is the flag's value missing?")
	}
	return nil
}

// URL returns a node's base URL, given HOST:PORT with or without http://. An empty host means
// localhost.
func URL(e string) (string, error) {
	addr := e
	if strings.Contains(e, "://") {
		u, err := url.Parse(e)
		switch {
		case err != nil:
			return "", fmt.Errorf("%q is not a URL", e)
		case u.Scheme != "http":
			return "", fmt.Errorf("%q: only http:// is supported", e)
		case u.User != nil || u.RawQuery != "" || u.Fragment != "" || strings.Trim(u.Path, "/") != "":
			return "", fmt.Errorf("%q: expected only http://host:port", e)
		}
		addr = u.Host
	}
	if strings.TrimSpace(addr) == "" {
		return "", errors.New("an address is empty: separate them with single commas")
	}
	if err := Check(addr); err != nil {
		return "", fmt.Errorf("%q: %w", e, err)
	}
	host, port, err := net.SplitHostPort(addr)
	if err != nil {
		return "", err
	}
	if host == "" {
		host = "localhost"
	}
	return "http://" + net.JoinHostPort(host, port), nil
}

// IsWildcard reports whether addr listens on every interface.
func IsWildcard(addr string) bool {
	host, _, err := net.SplitHostPort(addr)
	if err != nil {
		return false
	}
	ip, err := netip.ParseAddr(host)
	return host == "" || err == nil && ip.IsUnspecified()
}

// IsLoopback reports whether addr is known to be a loopback address. Names other than localhost are
// not resolved, since the result may change.
func IsLoopback(addr string) bool {
	host, _, err := net.SplitHostPort(addr)
	if err != nil {
		return false
	}
	ip, err := netip.ParseAddr(host)
	return strings.EqualFold(strings.TrimSuffix(host, "."), "localhost") || err == nil && ip.Unmap().IsLoopback()
}

// IsRemote reports whether addr is known not to be a loopback address.
func IsRemote(addr string) bool {
	host, _, err := net.SplitHostPort(addr)
	if err != nil {
		return false
	}
	ip, err := netip.ParseAddr(host)
	return err == nil && !ip.Unmap().IsLoopback() && !ip.IsUnspecified()
}

// PlainError strips the operation and the address from err, for messages that already contain them.
func PlainError(err error) error {
	if op, ok := errors.AsType[*net.OpError](err); ok {
		return op.Err
	}
	return err
}
