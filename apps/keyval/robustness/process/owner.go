//go:build linux

package process

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"net"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"github.com/forkbikash/keyval/apps/keyval/lab/fleet"
)

// ownerOf returns the ID of the node at the other end of a connection, or "". On a loopback
// interface all connections come from the same address, so only the kernel knows their owner.
//
// A node under abuse has thousands of files. It is searched last, because that would delay the
// connections between the others until they time out.
func (n *Network) ownerOf(conn *net.TCPConn) string {
	accepted := time.Now()
	socket, err := otherEnd(conn)
	if err != nil {
		n.report(err)
	}
	if socket == "" {
		return ""
	}
	n.mu.Lock()
	members := slices.Clone(n.members)
	n.mu.Unlock()
	slices.SortFunc(members, func(a, b *member) int { return cmp.Compare(a.files.size.Load(), b.files.size.Load()) })
	for _, m := range members {
		if p := m.Current(); p != nil && m.files.has(p.PID(), socket, accepted) {
			return m.ID
		}
	}
	return ""
}

// A member is a node of a [Network].
type member struct {
	*fleet.Node
	files fileTable
}

// A fileTable caches the open files of a process, so that concurrent lookups read them once.
type fileTable struct {
	size atomic.Int64 // len(names)

	mu    sync.Mutex
	read  time.Time // when the last read began
	names []string
}

// has reports whether the process has a file that was opened before the given time.
func (t *fileTable) has(pid int, name string, opened time.Time) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if !t.read.After(opened) && !slices.Contains(t.names, name) {
		t.read, t.names = time.Now(), filesOf(pid)
		t.size.Store(int64(len(t.names)))
	}
	return slices.Contains(t.names, name)
}

// filesOf returns the /proc names of the files that a process has open. Long paths are truncated.
func filesOf(pid int) (names []string) {
	dir, err := os.Open(fmt.Sprintf("/proc/%d/fd", pid))
	if err != nil {
		return nil // it is not running
	}
	defer dir.Close()              //nolint:errcheck // it was only read
	fds, _ := dir.Readdirnames(-1) // it may end meanwhile
	name := make([]byte, 32)
	for _, fd := range fds {
		if n, err := unix.Readlinkat(int(dir.Fd()), fd, name); err == nil {
			names = append(names, string(name[:n]))
		}
	}
	return names
}

// otherEnd returns the /proc name of the socket at the other end of a local connection, or
// "" if it is gone. It queries the kernel for this socket only: with thousands of
// untrusted clients, reading the whole table would exceed a node's timeouts.
func otherEnd(c *net.TCPConn) (string, error) {
	const tcp, anyCookie = 6, "\xff\xff\xff\xff\xff\xff\xff\xff"
	local, remote := c.RemoteAddr().(*net.TCPAddr), c.LocalAddr().(*net.TCPAddr)
	// struct inet_diag_req_v2 of linux/inet_diag.h, behind its netlink header.
	req := make([]byte, unix.SizeofNlMsghdr, 72)
	req = append(req, unix.AF_INET, tcp, 0, 0, 0xff, 0xff, 0xff, 0xff)
	req = binary.BigEndian.AppendUint16(req, uint16(local.Port))
	req = binary.BigEndian.AppendUint16(req, uint16(remote.Port))
	for _, ip := range []net.IP{local.IP, remote.IP} {
		req = append(append(req, ip.To4()...), make([]byte, 12)...)
	}
	req = append(append(req, make([]byte, 4)...), anyCookie...)
	binary.NativeEndian.PutUint32(req, uint32(len(req)))
	binary.NativeEndian.PutUint16(req[4:], unix.SOCK_DIAG_BY_FAMILY)
	binary.NativeEndian.PutUint16(req[6:], unix.NLM_F_REQUEST)

	s, err := unix.Socket(unix.AF_NETLINK, unix.SOCK_RAW|unix.SOCK_CLOEXEC, unix.NETLINK_SOCK_DIAG)
	if err != nil {
		return "", err
	}
	defer unix.Close(s) //nolint:errcheck // it was only queried
	answer := make([]byte, 4096)
	if err := unix.Sendto(s, req, 0, &unix.SockaddrNetlink{Family: unix.AF_NETLINK}); err != nil {
		return "", err
	}
	n, _, err := unix.Recvfrom(s, answer, 0)
	if err != nil {
		return "", err
	}
	const inode = unix.SizeofNlMsghdr + 68 // in struct inet_diag_msg
	if binary.NativeEndian.Uint16(answer[4:]) == unix.NLMSG_ERROR {
		err := unix.Errno(-int32(binary.NativeEndian.Uint32(answer[unix.SizeofNlMsghdr:]))) // the kernel's encoding of errno
		if err == unix.ENOENT {
			return "", nil
		}
		return "", err
	}
	if n < inode+4 {
		return "", fmt.Errorf("the kernel returned %d bytes of socket information", n)
	}
	if number := binary.NativeEndian.Uint32(answer[inode:]); number != 0 {
		return fmt.Sprintf("socket:[%d]", number), nil
	}
	return "", nil // its process has closed it
}
