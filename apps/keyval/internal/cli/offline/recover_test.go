package offline

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/apps/keyval/internal/base/cmdline"
	"github.com/forkbikash/keyval/apps/keyval/internal/disk/datadir"
	"github.com/forkbikash/keyval/apps/keyval/internal/observe/timeline"
	"github.com/forkbikash/keyval/apps/keyval/internal/security/authority"
	"github.com/forkbikash/keyval/apps/keyval/internal/server/membership"
	"github.com/forkbikash/keyval/apps/keyval/lab/fleet"
	"github.com/forkbikash/keyval/apps/keyval/plugs"
	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/core/command"
	pb "github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/node"
	"github.com/forkbikash/keyval/logstore"
)

// ofThree adds two more members of node0's cluster, and their records, to a log of 25 entries.
func ofThree(t *testing.T, s logstore.Store) {
	t.Helper()
	servers := []raft.Server{{ID: "node0", Address: "localhost:12000"}}
	for _, id := range []string{"node1", "node2"} {
		servers = append(servers, raft.Server{ID: raft.ServerID(id), Address: raft.ServerAddress(id + ":12000")})
	}
	logs := []*raft.Log{
		{Index: 26, Term: 3, Type: raft.LogConfiguration, Data: raft.EncodeConfiguration(raft.Configuration{Servers: servers})},
		{Index: 27, Term: 3, Data: anEntry(command.SetMember(&pb.Member{Id: "node0", Incarnation: 10}))},
		{Index: 28, Term: 3, Data: anEntry(command.SetMember(&pb.Member{Id: "node1", Incarnation: 11}))},
		{Index: 29, Term: 3, Type: raft.LogNoop},
	}
	mustDo(t, s.StoreLogs(logs))
}

func TestRecover(t *testing.T) {
	for _, store := range durableNames {
		t.Run(store, func(t *testing.T) {
			path := member(t, store, func(s logstore.Store) {
				filled(t, 25)(s)
				ofThree(t, s)
			})
			addSnapshot(t, path, 20, "c1")
			said := []string{"node0, voter of cluster c1", "entry 29 of term 3", "23 keys", "Every write that only other nodes have is lost", "Do not recover node1, node2"}
			untouched(t, path, func() {
				wantRun(t, keyval("recover", "-dry-run", path), append(said, "Nothing was changed")...)
			})
			wantRun(t, keyval("recover", path), append(said, "node0 is now the only member of cluster ")...)
			wantRecovered(t, path)
			wantRecoveryEvent(t, path)

			// Restore the old marker, as if the command had been killed before it wrote the new one.
			edit(t, filepath.Join(path, "keyval.json"), func(b []byte) []byte {
				d, err := datadir.OpenForReading(path)
				mustDo(t, err)
				defer d.Close() //nolint:errcheck // read-only
				return []byte(strings.Replace(string(b), d.Marker().ClusterID, "c1", 1))
			})
			wantRun(t, keyval("recover", path), "23 keys")
			wantRecovered(t, path)
		})
	}
}

func TestRecoverNamesOtherCopies(t *testing.T) {
	reader := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set(api.HeaderNode, "reader")
		_, _ = fmt.Fprint(w, `{"cluster_id":"c1","node":{"id":"reader"},"applied_index":29}`)
	}))
	defer reader.Close()
	const url = "s3://backups/prod?region=eu-west-1"
	path := member(t, "bolt", func(s logstore.Store) {
		filled(t, 25)(s)
		servers := []raft.Server{{ID: "node0", Address: "localhost:12000"}, {ID: "reader", Address: "localhost:12001", Suffrage: raft.Nonvoter}}
		report, err := command.Append([]byte{command.Version}, command.ReportArchive(&pb.Archive{Name: url, KeepSeconds: 3600}))
		mustDo(t, err)
		mustDo(t, s.StoreLogs([]*raft.Log{
			{Index: 26, Term: 3, Type: raft.LogConfiguration, Data: raft.EncodeConfiguration(raft.Configuration{Servers: servers})},
			{Index: 27, Term: 3, Data: anEntry(command.SetMember(&pb.Member{Id: "reader", Incarnation: 11, HttpAddr: reader.Listener.Addr().String()}))},
			{Index: 28, Term: 3, Data: command.AppendTime(report, time.Now())},
		}))
	})
	wantRun(t, keyval("log", "backup", "-file", filepath.Join(t.TempDir(), "backup"), path), "The archive "+url)
	wantRun(t, keyval("recover", "-dry-run", "-o", "json", path), `"archives"`, url, `"members_ahead"`)
	said := []string{"reader is running, and has later entries", "keyval archive list '" + url + "'", "-archive '" + url + "' -timeline c1"}
	wantRun(t, keyval("recover", "-dry-run", path), said...)
	wantRun(t, keyval("recover", path), said...)
}

func wantRecoveryEvent(t *testing.T, path string) {
	t.Helper()
	d, err := datadir.OpenForReading(path)
	mustDo(t, err)
	defer d.Close() //nolint:errcheck // read-only
	var r timeline.Recorder
	r.Load("node0", d.TimelineDir(), slog.New(slog.DiscardHandler))
	events := r.Local(api.TimelineQuery{Since: time.Now().Add(-time.Hour), Until: time.Now().Add(time.Hour)}).Events
	if len(events) != 1 || events[0].Kind != api.KindRestore || !strings.HasSuffix(events[0].Message, "new cluster "+d.Marker().ClusterID) {
		t.Errorf("got the events %+v, want one of the recovery", events)
	}
}

// wantRecovered checks that a node starts from the directory as the only member of a new cluster, which
// lists the others as removed.
func wantRecovered(t *testing.T, path string) {
	t.Helper()
	d, err := datadir.OpenForReading(path)
	mustDo(t, err)
	defer d.Close() //nolint:errcheck // read-only
	r, err := program{plugs: plugs.Builtin()}.readRemains(d, plugs.Choice{}, wholeLog)
	mustDo(t, err)
	m := d.Marker()
	if !m.Member || m.ClusterID == "c1" || r.ClusterID != m.ClusterID {
		t.Errorf("the marker is %+v, and the state is of cluster %s", m, r.ClusterID)
	}
	if len(r.Members) != 1 || r.Members[0].ID != "node0" || r.Members[0].RaftAddr != "localhost:12000" || r.Members[0].Incarnation != 10 {
		t.Errorf("the members are %+v", r.Members)
	}
	if r.Keys != 23 {
		t.Errorf("there are %d keys, want 23", r.Keys)
	}
}

func TestRecoverRefuses(t *testing.T) {
	t.Run("what is no member's", func(t *testing.T) {
		path := filepath.Join(t.TempDir(), "node0")
		d, err := datadir.Open(path, datadir.Options{NodeID: "node0", LogStore: "bolt"})
		mustDo(t, err)
		mustDo(t, d.Close())
		untouched(t, path, func() { wantFailed(t, keyval("recover", path), "does not belong to a cluster member") })
	})
	t.Run("what has nothing", func(t *testing.T) {
		path := member(t, "bolt", func(logstore.Store) {})
		untouched(t, path, func() { wantFailed(t, keyval("recover", path), "recover another node") })
	})
	t.Run("a log with a gap", func(t *testing.T) {
		path := member(t, "bolt", filled(t, 25))
		inLog(t, path, func(s logstore.Store) { mustDo(t, s.DeleteRange(1, 5)) })
		untouched(t, path, func() { wantFailed(t, keyval("recover", path), "log entry 1 is missing") })
	})
	t.Run("a damaged snapshot", func(t *testing.T) {
		path := member(t, "bolt", filled(t, 25))
		damaged := filepath.Join(addSnapshot(t, path, 30, "c1"), "state.bin")
		edit(t, damaged, flip(40))
		untouched(t, path, func() { wantFailed(t, keyval("recover", path), "the newest snapshot is damaged") })
	})
	t.Run("a directory in use", func(t *testing.T) {
		path := member(t, "bolt", filled(t, 25))
		d, err := datadir.OpenExisting(path)
		mustDo(t, err)
		defer d.Close() //nolint:errcheck // it was only locked
		wantFailed(t, keyval("recover", path), "in use by another keyval")
		wantFailed(t, keyval("recover", "-dry-run", path), "in use by another keyval")
	})
	t.Run("no directory", func(t *testing.T) {
		if got := keyval("recover"); got.code != cmdline.ExitUsage || !strings.Contains(got.stderr, "use keyval recover [flags] DIR") {
			t.Errorf("got %+v", got)
		}
		if _, err := os.Stat("recover"); err == nil {
			t.Error("it made a directory")
		}
	})
}

// Only voters count toward a majority.
func TestLiveMajorityCountsOnlyVoters(t *testing.T) {
	for _, tt := range []struct {
		self                 node.Role
		alive, dead, readers int // of the others
		lives                bool
	}{
		{node.RoleVoter, 0, 0, 0, false},
		{node.RoleVoter, 0, 2, 2, false},
		{node.RoleVoter, 1, 1, 0, true},
		{node.RoleVoter, 1, 2, 2, false},
		{node.RoleNonvoter, 1, 1, 0, false},
		{node.RoleNonvoter, 1, 0, 0, true},
		{node.RoleNonvoter, 0, 1, 0, false},
	} {
		t.Run(fmt.Sprintf("%+v", tt), func(t *testing.T) {
			var others []node.Member
			add := func(role node.Role, addrs ...string) {
				for _, addr := range addrs {
					others = append(others, node.Member{HTTPAddr: addr, Role: role})
				}
			}
			serve := func() string {
				s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
					w.Header().Set(api.HeaderNode, "other")
					_, _ = fmt.Fprint(w, `{"cluster_id":"c1"}`)
				}))
				t.Cleanup(s.Close)
				return s.Listener.Addr().String()
			}
			for range tt.alive {
				add(node.RoleVoter, serve())
			}
			dead, err := fleet.FreeAddrs(tt.dead)
			mustDo(t, err)
			add(node.RoleVoter, dead...)
			for range tt.readers {
				add(node.RoleNonvoter, serve())
			}
			peers := membership.New(slog.New(slog.DiscardHandler))
			_, err = refuseIfAlive(t.Context(), peers, datadir.Marker{NodeID: "self", ClusterID: "c1"}, node.Member{Role: tt.self}, others)
			if (err != nil) != tt.lives {
				t.Errorf("got %v", err)
			}
		})
	}
}

// A node that waits to join is in no quorum. One with any other untrusted certificate may be.
func TestOnlyWaitingNodeMayBeUnverified(t *testing.T) {
	interim, err := authority.InterimTLS()
	mustDo(t, err)
	for name, dial := range map[string]*tls.Config{
		"with -ca": {RootCAs: x509.NewCertPool()},
		"as a node": {InsecureSkipVerify: true, VerifyConnection: func(state tls.ConnectionState) error {
			_, err := state.PeerCertificates[0].Verify(x509.VerifyOptions{Roots: x509.NewCertPool()})
			return err
		}},
	} {
		for waiting, serve := range map[bool]*tls.Config{true: interim, false: nil} {
			s := httptest.NewUnstartedServer(http.NotFoundHandler())
			s.TLS, s.Config.ErrorLog = serve, slog.NewLogLogger(slog.DiscardHandler, slog.LevelError)
			s.StartTLS()
			t.Cleanup(s.Close)
			peers := membership.New(slog.New(slog.DiscardHandler))
			peers.HTTP = &http.Client{Transport: &http.Transport{DialContext: (&tls.Dialer{Config: dial}).DialContext}}
			other := node.Member{HTTPAddr: s.Listener.Addr().String(), Role: node.RoleVoter}
			_, err := refuseIfAlive(t.Context(), peers, datadir.Marker{ClusterID: "c1"}, node.Member{Role: node.RoleVoter}, []node.Member{other})
			if (err == nil) != waiting {
				t.Errorf("%s, waiting %t: got %v", name, waiting, err)
			}
		}
	}
}
