package tcp

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-msgpack/v2/codec"
	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/rafttransport"
	"github.com/forkbikash/keyval/transport/internal/flow"
	"github.com/forkbikash/keyval/transport/internal/testbed"
)

// pipelineTo returns a pipeline, and the peer's end of its connection.
func pipelineTo(t *testing.T, s settings) (raft.AppendPipeline, net.Conn) {
	t.Helper()
	n := &network{layer: &layer{settings: s}, pipelines: map[*pipeline]struct{}{}}
	here, there := net.Pipe()
	p, err := n.pipelineOn(peer{}, newLink(&conn{Conn: here, raw: here, owner: n.layer}, new(flow.Uplink).NewPath()))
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

// The timeout for a response applies to one request, however many are queued before it.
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

// An incomplete response also times out.
func TestPipelineTimesOutOnPartialResponse(t *testing.T) {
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

// noticeRig is a pipeline that has sent entry 1 to a peer. The peer accepts requests of term 1, and
// reports their commit indexes.
type noticeRig struct {
	raft.AppendPipeline
	rafttransport.Notifier
	commits chan uint64
}

func newNoticeRig(t *testing.T, to rafttransport.Transport) noticeRig {
	t.Helper()
	commits := make(chan uint64, 1000)
	testbed.Serve(t, to, func(rpc raft.RPC) {
		r := rpc.Command.(*raft.AppendEntriesRequest)
		commits <- r.LeaderCommitIndex
		rpc.Respond(&raft.AppendEntriesResponse{Success: r.Term == 1}, nil)
	})
	p, err := open(t, rafttransport.Config{ID: "leader"}).AppendEntriesPipeline("", to.LocalAddr())
	if err != nil {
		t.Fatal(err)
	}
	r := noticeRig{p, p.(rafttransport.Notifier), commits}
	if r.Notify(firstCommit()) {
		t.Fatal("a notice was sent before its entry")
	}
	if err := r.call(&raft.AppendEntriesRequest{Term: 1, Entries: []*raft.Log{{Index: 1}}}); err != nil {
		t.Fatal(err)
	}
	<-commits
	return r
}

// call sends a request, and checks that the next response is its own.
func (r noticeRig) call(args *raft.AppendEntriesRequest) error {
	sent, err := r.AppendEntries(args, new(raft.AppendEntriesResponse))
	if err != nil {
		return err
	}
	if got := <-r.Consumer(); got != sent {
		return fmt.Errorf("got the response to %+v", got.Request())
	}
	return sent.Error()
}

func firstCommit() *raft.AppendEntriesRequest {
	return &raft.AppendEntriesRequest{Term: 1, PrevLogEntry: 1, PrevLogTerm: 1, LeaderCommitIndex: 1}
}

// Notices get no response, and only a limited number may be sent between responses.
func TestNotices(t *testing.T) {
	r := newNoticeRig(t, open(t, rafttransport.Config{ID: "follower"}))
	for range 2 {
		sent := 0
		for r.Notify(firstCommit()) {
			if sent++; <-r.commits != 1 || sent > maxUnconfirmed/100 {
				t.Fatalf("notice %d is wrong, or one too many", sent)
			}
		}
		if err := r.call(firstCommit()); err != nil || sent == 0 {
			t.Fatalf("after %d notices: %v, want some and no error", sent, err)
		}
		<-r.commits
	}
}

func TestRefusedNoticeEndsThePipeline(t *testing.T) {
	r := newNoticeRig(t, open(t, rafttransport.Config{ID: "follower"}))
	if !r.Notify(&raft.AppendEntriesRequest{Term: 2, PrevLogEntry: 1}) {
		t.Fatal("the notice was not sent")
	}
	if r.call(firstCommit()) == nil {
		t.Error("the next request succeeded")
	}
}
