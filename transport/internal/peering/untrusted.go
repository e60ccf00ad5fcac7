package peering

import (
	"bytes"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"syscall"
)

// These functions describe clients of a Raft address that are not nodes, to help users who dialed the wrong
// port. Their results complete a sentence that begins with the client's address.

// DescribeProtocol describes the protocol that starts with head, which must have at least two
// bytes.
func DescribeProtocol(head []byte) string {
	for _, verb := range []string{"GET ", "HEAD ", "POST ", "PUT ", "DELETE ", "OPTIONS ", "CONNECT ", "PRI ", "HTTP/"} {
		if bytes.HasPrefix(head, []byte(verb)) {
			return "speaks HTTP: this is a Raft address"
		}
	}
	const tlsAlert, tlsHandshake, tlsMajor = 0x15, 0x16, 0x03
	if (head[0] == tlsAlert || head[0] == tlsHandshake) && head[1] == tlsMajor {
		return "speaks TLS, but this node uses plain text"
	}
	return fmt.Sprintf("does not speak keyval's protocol (it began with %q)", head)
}

// DescribeReadError describes a read error during the handshake, after got bytes were received. It
// returns "" for other network errors.
func DescribeReadError(err error, got int) string {
	switch {
	case errors.Is(err, os.ErrDeadlineExceeded):
		return fmt.Sprintf("did not introduce itself in time (received %d bytes)", got)
	case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF):
		return "closed the connection before it had introduced itself"
	}
	return ""
}

// Unencrypted describes the peer behind the TLS handshake error err. greeting is how
// plain-text peers start. It returns "" for other errors, such as certificate errors.
func Unencrypted(err error, greeting string) string {
	if header := (tls.RecordHeaderError{}); errors.As(err, &header) {
		if strings.HasPrefix(greeting, string(header.RecordHeader[:])) {
			return "speaks plain text, but this node uses TLS"
		}
		return "does not speak TLS, but this node requires it"
	}
	if errors.Is(err, os.ErrDeadlineExceeded) {
		return "did not set up TLS in time"
	}
	if errors.Is(err, io.EOF) || errors.Is(err, syscall.ECONNRESET) {
		return "hung up during the TLS handshake: does it speak TLS?"
	}
	return ""
}
