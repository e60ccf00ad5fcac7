package offline

import (
	"testing"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/forkbikash/keyval/core/command"
	pb "github.com/forkbikash/keyval/core/command/commandpb"
)

func TestCommandsAreShown(t *testing.T) {
	key, shown := []byte("key"), map[protoreflect.Name]bool{}
	for _, c := range []struct {
		command *pb.Command
		want    string
	}{
		{command.Noop(), "noop"},
		{command.Write(command.Put([]byte{0xff}, nil), command.PutLeased(key, []byte("value"), 3)), `put "/w==" = "" (base64), put "key" = "value" lease=3`},
		{command.Write(command.Delete(key), command.DeleteRange(key, []byte("to"))), `delete "key", delete_range "key" to "to"`},
		{
			command.Txn([]*pb.Compare{
				command.CompareValue(key, command.Equal, []byte("value")), command.CompareVersion(key, command.Less, 2),
				command.CompareCreateRevision(key, command.Greater, 3), command.CompareModRevision(key, command.NotEqual, 4),
				command.CompareExists(key, command.Equal, true),
			}, []*pb.Operation{command.Do(command.Delete(key)), command.Get(key)}, []*pb.Operation{command.Get(key)}),
			`txn if value of "key" = "value" and version of "key" < 2 and create_revision of "key" > 3 and mod_revision of "key" != 4 and exists of "key" = true then delete "key", get "key" else get "key"`,
		},
		{command.Txn(nil, nil, nil), "txn then nothing"},
		{
			command.Txn(
				[]*pb.Compare{command.ForAll(command.CompareLease(key, command.Equal, 3), []byte("to"))},
				[]*pb.Operation{command.Scan(&pb.Scan{From: key, To: []byte("to")}), command.Nested(&pb.Txn{Success: []*pb.Operation{command.Get(key)}})},
				[]*pb.Operation{command.Do(&pb.Mutation{Key: key, Action: &pb.Mutation_Delete{Delete: &pb.Delete{}}, Previous: true})},
			),
			`txn if lease of all from "key" to "to" = 3 then get_range "key" to "to", (then get "key") else delete "key" previous`,
		},
		{command.Compact(5), "compact 5"},
		{command.Revert(&pb.Revert{From: []byte("a"), Revision: 3}), `revert from="a" to="" revision=3 expected=0 partial=false`},
		{command.ReportArchive(&pb.Archive{Name: "/a"}), `report_archive "/a"`},
		{command.ForgetArchive("/a"), `forget_archive "/a"`},
		{command.SetQuota([]byte("a/"), 100, 0), `set_quota prefix="a/" bytes=100 keys=0`},
		{command.Purge([]byte("a"), []byte("b")), `purge from="a" to="b"`},
		{command.RenewHistoryHold(), "hold_history renew"},
		{command.ReleaseHistoryHold(5), "hold_history release renewed=5"},
		{command.CapHistoryHold(9), "hold_history max_bytes=9"},
		{command.GrantLeaseWithID(9, time.Second), "grant_lease ttl=1s id=9"},
		{command.GrantLease(time.Minute), "grant_lease ttl=1m0s"},
		{command.KeepLease(3), "keep_lease 3"},
		{command.RevokeLease(3, 2), "revoke_lease 3 generation=2"},
		{command.AgeLeases(3, time.Second), "age_leases term=3 elapsed_ms=1000"},
		{command.OpenSession(), "open_session"},
		{command.CloseSession(4), "close_session 4"},
		{command.Configure(&pb.Settings{MaxKeyBytes: proto.Uint64(9), QuotaBytes: proto.Uint64(0)}), "configure quota_bytes=0 max_key_bytes=9"},
		{command.InitCluster("c1"), "init_cluster c1"},
		{command.SetMember(&pb.Member{Id: "node0", RaftAddr: "r", HttpAddr: "h", LogStore: "wal", Incarnation: 7}), "set_member node0 raft_addr=r http_addr=h incarnation=0000000000000007 log_store=wal joining=false"},
		{command.SetMember(&pb.Member{Id: "node0", Nonvoting: true, Drained: true}), "set_member node0 raft_addr= http_addr= incarnation=0000000000000000 log_store= joining=false nonvoting=true drained=true"},
		{command.RemoveMember("node0", 7, true), "remove_member node0 incarnation=0000000000000007 tombstone=true"},
		{command.AnnounceMember(&pb.Announcement{EtcdId: 255, PeerUrls: []string{"http://a:2380"}, Learner: true}), `announce_member ff peer_urls=["http://a:2380"] learner=true`},
		{command.AnnounceMember(&pb.Announcement{EtcdId: 1, Replaces: "a"}), `announce_member 1 peer_urls=[] learner=false replaces="a" drained=false`},
		{command.WithdrawMember(255), "withdraw_member ff"},
		{command.SetMinVersion(2), "set_min_version 2"},
		{command.DeleteUser("anna"), `change_access delete_user "anna"`},
		{command.SetPassword("anna", "secret"), "change_access set_password user=anna"},
		{command.AddToken(&pb.Token{User: 3, Name: "report", SecretHash: []byte("secret")}), "change_access add_token name=report user=3"},
		{command.StageBackup(7, 5, []byte("secret")), "stage_backup 7 offset=5 bytes=6"},
		{command.RestoreBackup(7, 11, true), "restore_backup 7 bytes=11 access=true"},
		{&pb.Command{Op: &pb.Command_SetEncryption{SetEncryption: &pb.SetEncryption{}}}, "set_encryption"},
	} {
		if got := viewCommand(c.command).words(); got != c.want {
			t.Errorf("got %q, want %q", got, c.want)
		}
		m := c.command.ProtoReflect()
		shown[m.WhichOneof(m.Descriptor().Oneofs().ByName("op")).Name()] = true
	}
	ops := (&pb.Command{}).ProtoReflect().Descriptor().Oneofs().ByName("op").Fields()
	for i := range ops.Len() {
		if name := ops.Get(i).Name(); !shown[name] {
			t.Errorf("the operation %s is not tested", name)
		}
	}
}
