package tcp

import (
	"bytes"
	"errors"
	"io"
	"net"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-msgpack/v2/codec"
	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/rafttransport"
	"github.com/forkbikash/keyval/transport/checksum"
	"github.com/forkbikash/keyval/transport/internal/peering"
	"github.com/forkbikash/keyval/transport/internal/testbed"
)

// kinds lists raft's requests by their first byte.
func kinds() []any {
	return []any{
		new(raft.AppendEntriesRequest), new(raft.RequestVoteRequest), new(raft.InstallSnapshotRequest),
		new(raft.TimeoutNowRequest), new(raft.RequestPreVoteRequest),
	}
}

// encoded returns a request as raft sends it.
func encoded(kind byte, req any) []byte {
	b := bytes.NewBuffer([]byte{kind})
	if err := codec.NewEncoder(b, &codec.MsgpackHandle{}).Encode(req); err != nil {
		panic(err)
	}
	return b.Bytes()
}

func TestRejectsMalformedRequests(t *testing.T) {
	const fixmap, text, bin32, array32, map32 = "\x81", "\xa4", "\xc6", "\xdd", "\xdf"
	const most = "\xff\xff\xff\xff"
	small := requests{limit: 1000}
	tests := []struct {
		name, sends, want string
	}{
		{"a list for a map", "\x00\x91\x01", "not a Raft request"},
		{"a number for a name", "\x00" + fixmap + "\x01\x01", "not a Raft request"},
		{"a list for a name", "\x00" + fixmap + "\x94Size", "not a Raft request"},
		{"no number for a size", "\x02" + fixmap + text + "Size\xc0", "not a Raft request"},
		{"4 GiB of bytes", "\x00" + fixmap + text + "Data" + bin32 + most + strings.Repeat("x", 1000), "more than 1000 bytes"},
		{"a list of 4 Gi", "\x00" + fixmap + text + "Data" + array32 + most, "values"},
		{"a map of 4 Gi", "\x00" + map32 + most + strings.Repeat("\xa0\xc0", 1000), "more than 1000 bytes"},
		{"a time of 4 GiB", "\x00" + fixmap + "\xa7Entries\x91" + fixmap + "\xaaAppendedAt" + bin32 + most, "not a Raft request"},
		{"a time of 4 GiB under a name in a list", "\x00" + fixmap + "\xa7Entries\x91" + fixmap + "\x9aAppendedAt" + bin32 + most, "not a Raft request"},
		{"an entry in a list", "\x00" + fixmap + "\xa7Entries\x91\x91" + bin32 + most, "not a Raft request"},
		{"an extension of 4 GiB", "\x00" + fixmap + text + "Data\xc9" + most + "\xff", "not a Raft request"},
		{"a size elsewhere", "\x00" + fixmap + text + "Size" + "\xce" + most + "\x07\x90", "not a Raft request"},
		{"a size within", "\x02" + fixmap + text + "Data" + fixmap + text + "Size" + "\xce" + most + "\x07\x90", "not a Raft request"},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			r := small
			if err := r.follow([]byte(tt.sends)); err == nil || !strings.Contains(err.Error(), tt.want) {
				t.Errorf("got %v, want an error with %q", err, tt.want)
			}
		})
	}
	many := requests{limit: 1 << 30}
	if err := many.follow([]byte("\x00" + fixmap + text + "Data" + array32 + "\x00\x02\x00\x00" + strings.Repeat("\x80", maxValues))); err == nil || !strings.Contains(err.Error(), "values") {
		t.Errorf("%d empty entries: got %v", maxValues, err)
	}
}

// FuzzRequests passes everything that requests accepts to raft's decoder. The decoder must stay within
// the memory limit. If it finds a request, both must agree on where it ends and on the size of the
// snapshot that follows.
func FuzzRequests(f *testing.F) {
	header := raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte("a"), Addr: []byte("a:1")}
	f.Add(encoded(0, &raft.AppendEntriesRequest{RPCHeader: header, Term: 4, Entries: []*raft.Log{
		{Index: 11, Term: 4, Data: []byte("one"), Extensions: []byte("x"), AppendedAt: time.Unix(1700000000, 5).UTC()},
		{Index: 12, Term: 4, Type: raft.LogNoop},
	}}))
	f.Add(append(encoded(installSnapshot, &raft.InstallSnapshotRequest{RPCHeader: header, Configuration: []byte("Size"), Size: 3}), "abc\x03\x80"...))
	f.Add(encoded(installSnapshot, &raft.InstallSnapshotRequest{Size: -1}))
	f.Add([]byte("\x02\x81\xa4Size\xd1\x01\x00"))
	f.Add([]byte("\x02\x82\xa4Size\xcf\xff\xff\xff\xff\xff\xff\xff\xff\xc4\x04Size\x01."))
	for kind, req := range kinds() {
		f.Add(encoded(byte(kind), req))
	}
	f.Fuzz(func(t *testing.T, in []byte) {
		followed := requests{limit: 1 << 20}
		for at := 0; at < len(in) && int(in[at]) < len(kinds()); {
			end, err := at, error(nil)
			for midRequest := true; midRequest && err == nil && end < len(in); midRequest = followed.size > 0 {
				err = followed.follow(in[end : end+1])
				end++
			}
			if err != nil {
				return // raft gets only the preceding bytes
			}
			rest := bytes.NewReader(in[at+1 : end])
			req := kinds()[in[at]]
			err = codec.NewDecoder(rest, &codec.MsgpackHandle{}).Decode(req)
			if whole := followed.size == 0; err != nil || !whole {
				if err == nil {
					t.Fatalf("raft takes %q for a request, and more is expected", in[at:end])
				}
				return
			}
			var size int64
			if s, ok := req.(*raft.InstallSnapshotRequest); ok {
				size = max(s.Size, 0)
			}
			if rest.Len() > 0 || followed.stream != size {
				t.Fatalf("of %q raft leaves %d bytes and expects a snapshot of %d, not %d", in[at:end], rest.Len(), size, followed.stream)
			}
			at = end + int(min(size, int64(len(in)-end)))
			if err := followed.follow(in[end:at]); err != nil {
				t.Fatal(err)
			}
		}
	})
}

// TestMisbehavingMember completes the handshake, and then sends requests that would exhaust memory.
func TestMisbehavingMember(t *testing.T) {
	for name, sends := range map[string]string{
		"stops within bytes": "\x00\x81\xa4Data\xc6\xff\xff\xff\xffx",
		"a time of 4 GiB":    "\x00\x81\xa7Entries\x91\x81\xaaAppendedAt\xc6\xff\xff\xff\xff",
		"values without end": "\x00\x81\xa7Entries\xdd\x00\x02\x00\x00",
	} {
		t.Run(name, func(t *testing.T) {
			var book testbed.LogBuffer
			n := open(t, rafttransport.Config{ID: "n", Arg: "message=64MiB,timeout=500ms", Logger: book.Logger()})
			testbed.Serve(t, n, testbed.GrantVotes)
			var c *net.TCPConn
			testbed.Until(t, "an introduction, for which a busy machine may take longer than the timeout", func() bool {
				c = testbed.Dial(t, n)
				_, err := introduce(c, peering.Node{ID: "mad"}, "n")
				return err == nil
			})
			if _, err := io.WriteString(c, sends); err != nil {
				t.Fatal(err)
			}
			for err := error(nil); strings.Contains(name, "without end") && err == nil; {
				_, err = c.Write(bytes.Repeat([]byte{0x80}, 1<<16))
			}
			_, _ = io.Copy(io.Discard, c) // until it hangs up
			book.Wait(t, "failed to serve a peer's request", c.LocalAddr().String())
			peer := open(t, rafttransport.Config{ID: "peer"})
			testbed.Until(t, "a vote for a good peer", func() bool { return testbed.Vote(peer, n.LocalAddr()) == nil })
		})
	}
}

// TestPeerWithEndlessResponse checks the same limit for responses.
func TestPeerWithEndlessResponse(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		c, err := l.Accept()
		if err != nil {
			return
		}
		defer c.Close()
		if _, err := receive(c, peering.Node{ID: "mad"}, "", false); err != nil {
			t.Error(err)
		}
		w := checksum.NewWriter(c)
		_, err = io.WriteString(w, "\xdb\xff\xff\xff\xff") // an error with a text of 4 GiB
		for flood := make([]byte, 1<<16); err == nil; {
			_, err = w.Write(flood)
		}
	}()
	a := open(t, rafttransport.Config{ID: "a"})
	if err := testbed.Vote(a, raft.ServerAddress(l.Addr().String())); err == nil || !strings.Contains(err.Error(), "sent an answer of more than") {
		t.Errorf("got %v", err)
	}
	l.Close()
	<-ended
}

// A connection may be idle indefinitely, and a request may be slow, but a request must keep making
// progress.
func TestDeadlineAppliesOnlyMidRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const readTimeout = 10 * time.Second
		here, there := net.Pipe()
		c := &incoming{Conn: here, requests: requests{limit: 1000}, readTimeout: readTimeout}
		go func() {
			snapshot := encoded(installSnapshot, &raft.InstallSnapshotRequest{Size: 100})
			vote := encoded(1, &raft.RequestVoteRequest{})
			const idle, slow = time.Hour, readTimeout - time.Second
			for _, part := range []struct {
				after time.Duration
				sends []byte
			}{
				{idle, vote},
				{idle, vote[:5]},
				{slow, vote[5:9]},
				{slow, vote[9:]},
				{idle, snapshot},
				{slow, make([]byte, 50)},
				{slow, make([]byte, 50)},
				{idle, snapshot},
				{slow, make([]byte, 99)},
			} {
				time.Sleep(part.after)
				if _, err := there.Write(part.sends); err != nil {
					t.Error(err)
				}
			}
		}()
		began := time.Now()
		got, err := io.ReadAll(c)
		if !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("got %v, want %v", err, os.ErrDeadlineExceeded)
		}
		if took := time.Since(began); !bytes.HasSuffix(got, make([]byte, 99)) || took < 4*time.Hour {
			t.Errorf("it ended after %v and %d bytes", took, len(got))
		}
		_, _ = here.Close(), there.Close()
	})
}
