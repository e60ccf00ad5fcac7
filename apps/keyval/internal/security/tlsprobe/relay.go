package tlsprobe

import (
	"bytes"
	"context"
	"encoding/base64"
	"io"
	"net"
	"sync"
	"sync/atomic"

	"github.com/forkbikash/keyval/apps/keyval/internal/base/lazyregexp"
)

// maxInspected bounds what a relay keeps of one direction of a connection, in bytes.
const maxInspected = 1 << 20

// tlsRecords matches the headers of a record with a ClientHello and of one with application data.
var tlsRecords = lazyregexp.New(`(?s)\x16\x03[\x01-\x03].{1,2}\x01\x00.*\x17\x03\x03`)

// A relay forwards connections to the receiver, and looks for a word in what passes.
type relay struct {
	addr  string
	found atomic.Bool
	tls   atomic.Bool // some stream had a TLS handshake and then encrypted data
	stop  func()      // closes all connections; found is final once it returns
}

// startRelay fails if no connection can be made to the receiver, as with UDP.
func startRelay(f form, to string, word []byte) (*relay, error) {
	c, err := net.DialTimeout(f.network, f.socket(to), patience)
	if err != nil {
		return nil, err
	}
	_ = c.Close()
	l, addr, err := f.listen()
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	r := &relay{addr: addr, stop: func() {
		cancel()
		_ = l.Close()
		running.Wait()
	}}
	forward := func(to, from net.Conn) {
		defer to.Close()
		defer context.AfterFunc(ctx, func() { _ = from.Close() })()
		var passed bytes.Buffer
		_, _ = io.Copy(to, io.TeeReader(io.LimitReader(from, maxInspected), &passed)) // either end may hang up
		if contains(passed.Bytes(), word) {
			r.found.Store(true)
		}
		if tlsRecords().Match(passed.Bytes()) {
			r.tls.Store(true)
		}
	}
	running.Go(func() {
		for {
			in, err := l.Accept()
			if err != nil {
				return
			}
			out, err := new(net.Dialer).DialContext(ctx, f.network, f.socket(to))
			if err != nil {
				_ = in.Close()
				continue
			}
			running.Go(func() { forward(out, in) })
			running.Go(func() { forward(in, out) })
		}
	})
	return r, nil
}

// contains reports whether data has word, literally or in base64, which JSON uses for bytes.
func contains(data, word []byte) bool {
	for shift := range 3 { // base64 encodes groups of three bytes
		rest := word[shift:]
		if bytes.Contains(data, base64.StdEncoding.AppendEncode(nil, rest[:len(rest)/3*3])) {
			return true
		}
	}
	return bytes.Contains(data, word)
}
