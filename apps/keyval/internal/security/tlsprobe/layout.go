package tlsprobe

import (
	"crypto/rand"
	"errors"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/internal/base/address"
	"github.com/forkbikash/keyval/rafttransport"
)

// A layout says where the instances of a trial listen.
type layout struct {
	// These set the addresses in the Config of an instance.
	placeReceiver, placeSender func(c *rafttransport.Config) error

	single    bool // the receiver is also the sender
	temporary bool // the receiver has a temporary address, which it may ignore

	form form // of the addresses
}

// errUnsuitable means that a layout does not work with the transport, which proves nothing.
var errUnsuitable = errors.New("it does not listen at the address that it is given")

// layouts returns the layouts to try, those first that allow the most trials. Dir is for sockets,
// and may be empty.
func layouts(c rafttransport.Config, dir string) []layout {
	f := formOf(c.Bind, dir)
	local := func(c *rafttransport.Config) error {
		c.Advertise = f.local(c.Bind)
		return nil
	}
	own := layout{placeReceiver: local, single: true, form: f}
	if f.network != "" {
		temporary := func(c *rafttransport.Config) (err error) {
			c.Bind, err = f.unused()
			c.Advertise = ""
			return err
		}
		return []layout{{placeReceiver: temporary, placeSender: temporary, temporary: true, form: f}, own}
	}
	// Nothing is known about these addresses. The second instance is for a transport that does not
	// call itself.
	renamed := func(c *rafttransport.Config) error {
		c.Bind, c.Advertise = c.Bind+"-check", ""
		return nil
	}
	all := []layout{{placeReceiver: local, placeSender: renamed}, own}
	if c.Advertise != "" { // Bind may be a wildcard
		all = append(all, layout{placeReceiver: func(*rafttransport.Config) error { return nil }, single: true})
	}
	return all
}

// A form is a kind of address: HOST:PORT or the path of a socket, either after an optional scheme.
type form struct {
	scheme  string // such as "quic://"
	network string // "tcp", "unix", or empty if the form is unknown
	dir     string // for temporary sockets
}

func formOf(addr, dir string) form {
	f := form{dir: dir}
	if scheme, rest, found := strings.Cut(addr, "://"); found {
		f.scheme, addr = scheme+"://", rest
	}
	_, port, _ := net.SplitHostPort(addr)
	if filepath.IsAbs(addr) && dir != "" {
		f.network = "unix"
	} else if _, err := strconv.ParseUint(port, 10, 16); err == nil {
		f.network = "tcp"
	}
	return f
}

// socket returns addr as package net takes it.
func (f form) socket(addr string) string { return strings.TrimPrefix(addr, f.scheme) }

// local returns the address at which this machine reaches a wildcard, or "" if bind is none.
func (f form) local(bind string) string {
	if f.network != "tcp" || !address.IsWildcard(f.socket(bind)) {
		return ""
	}
	_, port, _ := net.SplitHostPort(f.socket(bind))
	return f.scheme + net.JoinHostPort("127.0.0.1", port) // Go's wildcards, also [::], accept IPv4
}

// listen listens at a new local address.
func (f form) listen() (l net.Listener, addr string, err error) {
	at := "127.0.0.1:0"
	if f.network == "unix" {
		at = filepath.Join(f.dir, rand.Text()[:8])
	}
	if l, err = net.Listen(f.network, at); err != nil {
		return nil, "", err
	}
	return l, f.scheme + l.Addr().String(), nil
}

// unused returns a local address that is free.
func (f form) unused() (string, error) {
	l, addr, err := f.listen()
	if err != nil {
		return "", err
	}
	return addr, l.Close()
}

// inUse reports whether something listens at addr, which came from unused.
func (f form) inUse(addr string) bool {
	addr = f.socket(addr)
	if f.network == "unix" {
		_, err := os.Lstat(addr)
		return err == nil
	}
	if c, err := net.DialTimeout("tcp", addr, time.Second); err == nil {
		_ = c.Close()
		return true
	}
	c, err := net.ListenPacket("udp", addr)
	if err == nil {
		_ = c.Close()
	}
	return err != nil
}
