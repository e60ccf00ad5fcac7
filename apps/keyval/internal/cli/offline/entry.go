package offline

import (
	"encoding/base64"
	"errors"
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/hashicorp/raft"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/forkbikash/keyval/apps/keyval/internal/base/cmdline"
	"github.com/forkbikash/keyval/core/command"
	pb "github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/logstore"
)

// entryView is a log entry as keyval log shows it, and the format of -json.
type entryView struct {
	Index    uint64        `json:"index"`
	Term     uint64        `json:"term"`
	Type     string        `json:"type"`
	Bytes    int           `json:"bytes"`
	Appended string        `json:"appended_at,omitempty"`
	Commands []commandView `json:"commands,omitempty"`
	Members  []memberView  `json:"members,omitempty"`
	Error    string        `json:"error,omitempty"` // why it cannot be decoded
}

type memberView struct {
	ID      string `json:"id"`
	Address string `json:"raft_addr"`
	Role    string `json:"role"` // voter or nonvoter
}

// viewEntry decodes an entry. On error, it still returns as much as it could decode.
func viewEntry(e *raft.Log) (entryView, error) {
	v := entryView{Index: e.Index, Term: e.Term, Type: entryType(e.Type), Bytes: len(e.Data)}
	if !e.AppendedAt.IsZero() {
		v.Appended = e.AppendedAt.UTC().Format(time.RFC3339Nano)
	}
	var err error
	switch e.Type {
	case raft.LogCommand:
		var commands []*pb.Command
		if commands, err = command.Decode(e.Data); err == nil {
			for _, c := range commands {
				v.Commands = append(v.Commands, viewCommand(c))
			}
		}
	case raft.LogConfiguration:
		var servers raft.Configuration
		if servers, err = decodeConfiguration(e.Data); err == nil {
			v.Members = viewMembers(servers)
		}
	case raft.LogNoop, raft.LogBarrier:
	default:
		err = fmt.Errorf("unknown entry type %d", e.Type)
	}
	if err != nil {
		v.Error = err.Error()
	}
	return v, err
}

func entryType(t raft.LogType) string {
	switch t {
	case raft.LogCommand:
		return "command"
	case raft.LogNoop:
		return "noop"
	case raft.LogBarrier:
		return "barrier"
	case raft.LogConfiguration:
		return "configuration"
	}
	return strconv.Itoa(int(t))
}

// decodeConfiguration calls raft.DecodeConfiguration, and turns its panics into errors.
func decodeConfiguration(b []byte) (c raft.Configuration, err error) {
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("%v", p)
		}
	}()
	return raft.DecodeConfiguration(b), nil
}

func viewMembers(c raft.Configuration) []memberView {
	members := make([]memberView, len(c.Servers))
	for i, s := range c.Servers {
		members[i] = memberView{ID: string(s.ID), Address: string(s.Address), Role: strings.ToLower(s.Suffrage.String())}
	}
	return members
}

// line formats the entry as one line.
func (v entryView) line() string {
	var parts []string
	for _, c := range v.Commands {
		parts = append(parts, c.words())
	}
	if len(v.Members) > 0 {
		parts = append(parts, membersLine(v.Members))
	}
	if v.Error != "" {
		parts = append(parts, v.Error)
	}
	return strings.TrimRight(fmt.Sprintf("%d  term %d  %s  %s", v.Index, v.Term, v.Type, strings.Join(parts, "; ")), " ")
}

func membersLine(members []memberView) string {
	words := make([]string, len(members))
	for i, m := range members {
		words[i] = fmt.Sprintf("%s (%s, %s)", m.ID, m.Role, m.Address)
	}
	return strings.Join(words, ", ")
}

// entryRange is the entries that -entries asks for; the zero value is none.
type entryRange struct{ from, to uint64 }

func parseRange(text string) (r entryRange, err error) {
	low, high, both := strings.Cut(text, ":")
	r = entryRange{from: 1, to: math.MaxUint64}
	if low != "" {
		r.from, err = strconv.ParseUint(low, 10, 64)
	}
	if !both {
		r.to = r.from
	} else if high != "" && err == nil {
		r.to, err = strconv.ParseUint(high, 10, 64)
	}
	if err != nil || text == "" || r.from == 0 || r.from > r.to {
		return r, errors.New("expected FROM:TO, such as 10:20, 10: or :20")
	}
	return r, nil
}

// each calls do for each entry of the range that exists.
func (r entryRange) each(store logstore.Store, in *inspection, do func(entryView) error) error {
	if r.to == 0 || in.LastIndex == 0 {
		return nil
	}
	for index := max(r.from, in.FirstIndex); index <= min(r.to, in.LastIndex); index++ {
		var e raft.Log
		err := store.GetLog(index, &e)
		if errors.Is(err, raft.ErrLogNotFound) {
			continue // in a gap
		}
		if err != nil {
			return fmt.Errorf("read log entry %d: %w", index, err)
		}
		v, _ := viewEntry(&e) // the view includes the error
		if err := do(v); err != nil {
			return err
		}
	}
	return nil
}

type commandView struct {
	Op     string      `json:"op"`
	Writes []writeView `json:"writes,omitempty"`
	Detail string      `json:"detail,omitempty"`
}

type writeView struct {
	Op       string `json:"op"` // put, delete or delete_range
	Key      string `json:"key"`
	To       string `json:"to,omitempty"` // exclusive end of a range
	Value    string `json:"value,omitempty"`
	Encoding string `json:"encoding,omitempty"` // base64, when key or value is not UTF-8
	Lease    uint64 `json:"lease,omitempty"`
}

func viewCommand(c *pb.Command) commandView {
	switch op := c.GetOp().(type) {
	case *pb.Command_Write:
		v := commandView{Op: "write"}
		for _, m := range op.Write.GetMutations() {
			v.Writes = append(v.Writes, viewWrite(m))
		}
		return v
	case *pb.Command_Noop:
		return commandView{Op: "noop"}
	case *pb.Command_InitCluster:
		return commandView{Op: "init_cluster", Detail: op.InitCluster.GetClusterId()}
	case *pb.Command_SetMember:
		m := op.SetMember.GetMember()
		detail := fmt.Sprintf("%s raft_addr=%s http_addr=%s incarnation=%016x log_store=%s joining=%v",
			m.GetId(), m.GetRaftAddr(), m.GetHttpAddr(), m.GetIncarnation(), m.GetLogStore(), m.GetJoining())
		if m.GetNonvoting() {
			detail += " nonvoting=true"
		}
		if m.GetDrained() {
			detail += " drained=true"
		}
		if id := m.GetEtcdId(); id != 0 {
			detail += fmt.Sprintf(" etcd_id=%x", id)
		}
		if len(m.GetPeerUrls())+len(m.GetClientUrls()) > 0 {
			detail += fmt.Sprintf(" peer_urls=%q client_urls=%q", m.GetPeerUrls(), m.GetClientUrls())
		}
		return commandView{Op: "set_member", Detail: detail}
	case *pb.Command_AnnounceMember:
		return commandView{Op: "announce_member", Detail: describeAnnouncement(op.AnnounceMember)}
	case *pb.Command_WithdrawMember:
		return commandView{Op: "withdraw_member", Detail: fmt.Sprintf("%x", op.WithdrawMember.GetEtcdId())}
	case *pb.Command_RemoveMember:
		r := op.RemoveMember
		return commandView{Op: "remove_member", Detail: fmt.Sprintf("%s incarnation=%016x tombstone=%v", r.GetId(), r.GetIncarnation(), r.GetTombstone())}
	case *pb.Command_Txn:
		return commandView{Op: "txn", Detail: txnWords(op.Txn)}
	case *pb.Command_GrantLease:
		detail := fmt.Sprintf("ttl=%v", time.Duration(op.GrantLease.GetTtlMs())*time.Millisecond)
		if id := op.GrantLease.GetId(); id != 0 {
			detail += fmt.Sprintf(" id=%d", id)
		}
		return commandView{Op: "grant_lease", Detail: detail}
	case *pb.Command_KeepLease:
		return commandView{Op: "keep_lease", Detail: fmt.Sprint(op.KeepLease.GetId())}
	case *pb.Command_RevokeLease:
		return commandView{Op: "revoke_lease", Detail: fmt.Sprintf("%d generation=%d", op.RevokeLease.GetId(), op.RevokeLease.GetGeneration())}
	case *pb.Command_AgeLeases:
		return commandView{Op: "age_leases", Detail: fmt.Sprintf("term=%d elapsed_ms=%d", op.AgeLeases.GetTerm(), op.AgeLeases.GetElapsedMs())}
	case *pb.Command_OpenSession:
		return commandView{Op: "open_session"}
	case *pb.Command_CloseSession:
		return commandView{Op: "close_session", Detail: fmt.Sprint(op.CloseSession.GetId())}
	case *pb.Command_Configure:
		return commandView{Op: "configure", Detail: settingsWords(op.Configure.GetSettings())}
	case *pb.Command_ChangeAccess:
		return commandView{Op: "change_access", Detail: accessWords(op.ChangeAccess)}
	case *pb.Command_SetEncryption:
		return commandView{Op: "set_encryption", Detail: op.SetEncryption.String()}
	case *pb.Command_Compact:
		return commandView{Op: "compact", Detail: fmt.Sprint(op.Compact.GetRevision())}
	case *pb.Command_HoldHistory:
		return commandView{Op: "hold_history", Detail: holdWords(op.HoldHistory)}
	case *pb.Command_Revert:
		r := op.Revert
		if r.GetChange() {
			return commandView{Op: "revert", Detail: fmt.Sprintf("from=%q to=%q change=%d", r.GetFrom(), r.GetTo(), r.GetRevision()+1)}
		}
		return commandView{Op: "revert", Detail: fmt.Sprintf("from=%q to=%q revision=%d expected=%d partial=%v", r.GetFrom(), r.GetTo(), r.GetRevision(), r.GetExpectedRevision(), r.GetPartial())}
	case *pb.Command_Purge:
		return commandView{Op: "purge", Detail: fmt.Sprintf("from=%q to=%q", op.Purge.GetFrom(), op.Purge.GetTo())}
	case *pb.Command_SetQuota:
		q := op.SetQuota
		return commandView{Op: "set_quota", Detail: fmt.Sprintf("prefix=%q bytes=%d keys=%d", q.GetPrefix(), q.GetMaxBytes(), q.GetMaxKeys())}
	case *pb.Command_ReportArchive:
		return commandView{Op: "report_archive", Detail: strconv.Quote(op.ReportArchive.GetName())}
	case *pb.Command_ForgetArchive:
		return commandView{Op: "forget_archive", Detail: strconv.Quote(op.ForgetArchive.GetName())}
	case *pb.Command_StageBackup:
		return commandView{Op: "stage_backup", Detail: fmt.Sprintf("%d offset=%d bytes=%d", op.StageBackup.GetId(), op.StageBackup.GetOffset(), len(op.StageBackup.GetPart()))}
	case *pb.Command_RestoreBackup:
		return commandView{Op: "restore_backup", Detail: fmt.Sprintf("%d bytes=%d access=%v", op.RestoreBackup.GetId(), op.RestoreBackup.GetSize(), op.RestoreBackup.GetAccess())}
	case *pb.Command_SetMinVersion:
		return commandView{Op: "set_min_version", Detail: strconv.Itoa(int(op.SetMinVersion.GetVersion()))}
	}
	return commandView{Op: "unknown"}
}

// accessWords describes an access change without revealing secrets.
func accessWords(c *pb.ChangeAccess) string {
	m := c.ProtoReflect()
	f := m.WhichOneof(m.Descriptor().Oneofs().ByName("change"))
	if f == nil {
		return "nothing"
	}
	if f.Kind() == protoreflect.StringKind {
		return fmt.Sprintf("%s %q", f.Name(), m.Get(f).String())
	}
	words, of := string(f.Name()), m.Get(f).Message()
	for _, name := range []protoreflect.Name{"id", "name", "user", "role", "on"} {
		if named := of.Descriptor().Fields().ByName(name); named != nil && of.Has(named) {
			words += fmt.Sprintf(" %s=%v", name, of.Get(named))
		}
	}
	return words
}

func viewWrite(m *pb.Mutation) writeView {
	v := writeView{Op: "delete", Lease: m.GetLease()}
	var value, to []byte
	switch action := m.GetAction().(type) {
	case *pb.Mutation_Put:
		v.Op, value = "put", action.Put
	case *pb.Mutation_DeleteRange:
		v.Op, to = "delete_range", action.DeleteRange.GetTo()
	}
	text := func(b []byte) string { return string(b) }
	if !utf8.Valid(m.GetKey()) || !utf8.Valid(value) || !utf8.Valid(to) {
		v.Encoding, text = "base64", base64.StdEncoding.EncodeToString
	}
	v.Key, v.Value, v.To = text(m.GetKey()), text(value), text(to)
	return v
}

func (c commandView) words() string {
	if c.Op != "write" {
		return strings.TrimSpace(c.Op + " " + c.Detail)
	}
	writes := make([]string, len(c.Writes))
	for i, w := range c.Writes {
		writes[i] = w.words()
	}
	return strings.Join(writes, ", ")
}

func (w writeView) words() string {
	words := w.Op + " " + cmdline.QuoteTruncated(w.Key)
	switch w.Op {
	case "put":
		words += " = " + cmdline.QuoteTruncated(w.Value)
	case "delete_range":
		words += " to " + cmdline.QuoteTruncated(w.To)
	}
	if w.Encoding != "" {
		words += " (" + w.Encoding + ")"
	}
	if w.Lease != 0 {
		words += fmt.Sprintf(" lease=%d", w.Lease)
	}
	return words
}

func settingsWords(s *pb.Settings) string {
	var words []string
	m := s.ProtoReflect()
	for i := range m.Descriptor().Fields().Len() {
		if f := m.Descriptor().Fields().Get(i); m.Has(f) {
			words = append(words, fmt.Sprintf("%s=%v", f.Name(), m.Get(f)))
		}
	}
	return strings.Join(words, " ")
}

func txnWords(t *pb.Txn) string {
	words := "then " + stepsWords(t.GetSuccess())
	if len(t.GetCompare()) > 0 {
		compare := make([]string, len(t.GetCompare()))
		for i, c := range t.GetCompare() {
			compare[i] = compareWords(c)
		}
		words = "if " + strings.Join(compare, " and ") + " " + words
	}
	if len(t.GetFailure()) > 0 {
		words += " else " + stepsWords(t.GetFailure())
	}
	return words
}

func compareWords(c *pb.Compare) string {
	relation := map[pb.Compare_Relation]string{command.Equal: "=", command.NotEqual: "!=", command.Less: "<", command.Greater: ">"}[c.GetRelation()]
	name, value := "", ""
	switch target := c.GetTarget().(type) {
	case *pb.Compare_Value:
		name, value = "value", cmdline.QuoteTruncated(string(target.Value))
	case *pb.Compare_Version:
		name, value = "version", fmt.Sprint(target.Version)
	case *pb.Compare_CreateRevision:
		name, value = "create_revision", fmt.Sprint(target.CreateRevision)
	case *pb.Compare_ModRevision:
		name, value = "mod_revision", fmt.Sprint(target.ModRevision)
	case *pb.Compare_Exists:
		name, value = "exists", fmt.Sprint(target.Exists)
	case *pb.Compare_Lease:
		name, value = "lease", fmt.Sprint(target.Lease)
	}
	keys := cmdline.QuoteTruncated(string(c.GetKey()))
	if c.GetAll() != nil {
		keys = "all from " + keys + " to " + cmdline.QuoteTruncated(string(c.GetAll().GetTo()))
	}
	return fmt.Sprintf("%s of %s %s %s", name, keys, relation, value)
}

func stepsWords(steps []*pb.Operation) string {
	words := make([]string, len(steps))
	for i, o := range steps {
		words[i] = stepWords(o)
	}
	if len(words) == 0 {
		return "nothing"
	}
	return strings.Join(words, ", ")
}

func stepWords(o *pb.Operation) string {
	switch step := o.GetStep().(type) {
	case *pb.Operation_Mutation:
		words := viewWrite(step.Mutation).words()
		for _, asked := range []struct {
			is   bool
			name string
		}{{step.Mutation.GetKeepValue(), "keep_value"}, {step.Mutation.GetKeepLease(), "keep_lease"}, {step.Mutation.GetPrevious(), "previous"}} {
			if asked.is {
				words += " " + asked.name
			}
		}
		return words
	case *pb.Operation_Scan:
		return "get_range " + cmdline.QuoteTruncated(string(step.Scan.GetFrom())) + " to " + cmdline.QuoteTruncated(string(step.Scan.GetTo()))
	case *pb.Operation_Txn:
		return "(" + txnWords(step.Txn) + ")"
	}
	return "get " + cmdline.QuoteTruncated(string(o.GetGet()))
}

func holdWords(h *pb.HoldHistory) string {
	switch change := h.GetChange().(type) {
	case *pb.HoldHistory_Release:
		return fmt.Sprintf("release renewed=%d", change.Release)
	case *pb.HoldHistory_MaxBytes:
		return fmt.Sprintf("max_bytes=%d", change.MaxBytes)
	}
	return "renew"
}

func describeAnnouncement(a *pb.Announcement) string {
	text := fmt.Sprintf("%x peer_urls=%q learner=%v", a.GetEtcdId(), a.GetPeerUrls(), a.GetLearner())
	if a.GetReplaces() != "" {
		text += fmt.Sprintf(" replaces=%q drained=%v", a.GetReplaces(), a.GetDrained())
	}
	return text
}
