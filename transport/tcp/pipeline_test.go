package tcp

import (
	"bufio"
	"io"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-msgpack/v2/codec"
	"github.com/hashicorp/raft"
)

// pipelineTo returns a pipeline, and the peer's end of its connection.
func pipelineTo(t *testing.T, s settings) (raft.AppendPipeline, net.Conn) {
	t.Helper()
	n := &network{layer: &layer{settings: s}, pipelines: map[*pipeline]struct{}{}}
	here, there := net.Pipe()
	p, err := n.pipelineOn(here)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = p.Close()
		_ = there.Close()
		n.readers.Wait()
	})
	return p, there
}

// The time for an answer is that of one request, however many wait for their turn.
func TestPipelineToSlowPeer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := defaults()
		s.inflight = 8
		p, peer := pipelineTo(t, s)
		go func() {
			in, out := bufio.NewReaderSize(peer, 1<<20), codec.NewEncoder(peer, msgpackHandle())
			requests := make(chan struct{}, s.inflight)
			go func() {
				defer close(requests)
				decoder := codec.NewDecoder(in, msgpackHandle())
				for {
					if _, err := in.ReadByte(); err != nil || decoder.Decode(new(raft.AppendEntriesRequest)) != nil {
						return
					}
					requests <- struct{}{}
				}
			}()
			for range requests {
				time.Sleep(s.timeout * 2 / 3)
				_ = out.Encode("")
				_ = out.Encode(&raft.AppendEntriesResponse{Success: true})
			}
		}()
		for i := range s.inflight {
			if _, err := p.AppendEntries(&raft.AppendEntriesRequest{Term: 1}, new(raft.AppendEntriesResponse)); err != nil {
				t.Fatalf("request %d: %v", i, err)
			}
		}
		for i := range s.inflight {
			if f := <-p.Consumer(); f.Error() != nil || !f.Response().Success {
				t.Fatalf("answer %d: %+v, %v", i, f.Response(), f.Error())
			}
		}
	})
}

// An answer that is begun and not ended takes too long as well.
func TestPipelineWithHalfAnAnswer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, peer := pipelineTo(t, defaults())
		go func() {
			_, _ = io.CopyN(io.Discard, peer, 1)
			_ = codec.NewEncoder(peer, msgpackHandle()).Encode("")
			_, _ = io.Copy(io.Discard, peer)
		}()
		f, err := p.AppendEntries(&raft.AppendEntriesRequest{Term: 1}, new(raft.AppendEntriesResponse))
		if err == nil {
			err = f.Error()
		}
		if err == nil {
			t.Error("there was no answer, and no error")
		}
	})
}
