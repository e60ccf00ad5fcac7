package fsm_test

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/encoding/prototext"

	"github.com/forkbikash/keyval/core/command"
	pb "github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/fsm"
)

var release = flag.Bool("release", false, "write the files of this build's version to testdata")

// The commands of a release's log. <a|b> is a random choice, $REV a recent revision, $TERM the
// entry's term and $NOW the time. They are text so that this file also works in earlier releases, which
// skip those that they do not know.
var (
	releaseSetup = []string{
		`init_cluster{cluster_id:"one"}`,
		`configure{settings{history_revisions:20 quota_bytes:40000}}`,
		`change_access{add_role{name:"a" permissions{from:"a" to:"b" read:true write:true}}}`,
		`change_access{add_user{name:"root" password:"p" roles:"root"}}`,
		`change_access{add_user{name:"anna" password:"p" roles:"a"}}`,
		`change_access{enforce{on:true}}`,
	}
	releaseWrites = []string{
		`user:<0|1|2> message:"<|why>" write{mutations{key:"$KEY" put:"$VALUE" lease:<0|0|0|100|101>}}`,
		`write{mutations{key:"$KEY" <put:"$VALUE"|put:"$VALUE"|delete{}>}}`,
	}
	releaseOthers = []string{
		`idempotency_key:"$REV" txn{compare{key:"$KEY" relation:RELATION_EQUAL exists:true} success{scan{limit:2}} failure{mutation{key:"$KEY" put:"1"}}}`,
		`write{mutations{<key:"b" delete_range{}|key:"compact_rev_key" put:"1">}}`,
		`user:<0|0|2> grant_lease{id:<100|101> ttl_ms:60000}`,
		`user:<0|2> <keep_lease|revoke_lease>{id:<100|101>}`,
		`revert{revision:$REV <||last_revision:$REV|expected_revision:$REV> partial:<true|false>}`,
		`<compact{revision:$REV}|compact{revision:$REV lossless:1}|purge{from:"b/1" to:"b/2"}|hold_history{renew{}}|open_session{}>`,
		`configure{settings{<reserve_percent:50|hide_compacted:0|hide_compacted:1|journal_bytes:4000|journal_bytes:20000>}}`,
		`set_quota{prefix:"<a|b>/" max_bytes:<0|400|900> max_keys:<0|3>}`,
		`<announce_member{etcd_id:7 peer_urls:"http://a:1"}|withdraw_member{etcd_id:7}>`,
		`set_member{member{id:"node<0|1>" <|etcd_id:8 client_urls:"http://b:1"> nonvoting:<true|false>}}`,
		`<report_archive{keep_seconds:9|report_archive{verified_ms:1|forget_archive{> name:"<x|y>"}`,
		`user:<1|2> change_access{add_token{user:2 kind:<KIND_PROGRAM|KIND_LOGIN> name:"t$REV" secret_hash:"$REV"}}`,
		`change_access{set_password{user:"<anna|ben>" password:"$REV" <|etcd_password:"e"|as_etcd:true>}}`,
		`change_access{<add_user{name:"ben" no_password:true}|delete_user:"ben" revoke_derived:true|grant{role:"a" right:RIGHT_ARCHIVE}>}`,
		`stage_backup{id:<1|2> part:"<|part>"}`,
		`tag_origin:1 tag_number:$REV tag_term:<1|$TERM> write{mutations{key:"$KEY" put:"tagged"}}`,
		`age_leases{term:<1|$TERM|$TERM> elapsed_ms:<7000|40000>}`,
		`announce_member{etcd_id:<7|8> peer_urls:"http://a:1" replaces:"node<0|1>" drained:<true|false>}`,
		`report_archive{name:"<x|y>" keep_seconds:9000 earlier{cluster_id:"<two|three>" revision:$REV time_ms:$NOW}}`,
		`revert{revision:$REV change:true <||from:"a/" to:"a0">}`,
		`txn{bulk:true compare{key:"$KEY" relation:RELATION_EQUAL exists:<true|false>} success{mutation{key:"$KEY" put:"$VALUE"}} success{mutation{key:"$KEY" delete{}}}}`,
	}
)

// A releaseLog writes a log and applies it.
type releaseLog struct {
	*rand.Rand
	t             *testing.T
	state         *fsm.State
	version       byte
	index         uint64
	now           time.Time
	log, outcomes []byte
}

func (l *releaseLog) must(err error) {
	l.t.Helper()
	if err != nil {
		l.t.Fatal(err)
	}
}

// releaseTerm returns the term of an entry. TestFilesOfEarlierReleases assumes the same.
func releaseTerm(index uint64) uint64 { return 1 + index/25 }

// add appends an entry with one of the templates, unless the version lacks the command.
func (l *releaseLog) add(templates ...string) {
	pick := func(all []string) string { return all[l.IntN(len(all))] }
	text := regexp.MustCompile(`<.*?>`).ReplaceAllStringFunc(pick(templates), func(s string) string { return pick(strings.Split(s[1:len(s)-1], "|")) })
	text = regexp.MustCompile(`\$[A-Z]+`).ReplaceAllStringFunc(text, func(s string) string {
		switch s {
		case "$KEY":
			return fmt.Sprintf("%c/%d", 'a'+l.IntN(2), l.IntN(4))
		case "$VALUE":
			return strings.Repeat("v", l.IntN(20)*l.IntN(20))
		case "$TERM":
			return strconv.FormatUint(releaseTerm(l.index+1), 10)
		case "$NOW":
			return strconv.FormatInt(l.now.UnixMilli(), 10)
		}
		return strconv.FormatUint(l.state.Revision()-min(l.state.Revision(), l.Uint64N(40)), 10)
	})
	c := new(pb.Command)
	if err := prototext.Unmarshal([]byte(text), c); err != nil {
		l.t.Log(err)
		return
	}
	l.apply(c)
}

func (l *releaseLog) apply(c *pb.Command) {
	entry, err := command.Append([]byte{l.version}, c)
	if err != nil {
		return
	}
	if l.now = l.now.Add(time.Duration(l.IntN(20)) * time.Second); l.IntN(150) == 0 {
		l.now = l.now.Add(-time.Hour)
	}
	entry = command.AppendTime(entry, l.now)
	commands, err := command.Decode(entry)
	l.must(err)
	l.index++
	r := l.state.ApplyEntry(fsm.Entry{Index: l.index, Term: releaseTerm(l.index), Version: uint32(l.version), Time: l.now, Commands: commands}, nil)[0]
	l.state = cmp.Or(l.state.Successor(), l.state)
	l.log = append(binary.AppendUvarint(l.log, uint64(len(entry))), entry...)
	l.outcomes = fmt.Appendf(l.outcomes, "%t %d %x\n", r.Err == nil, r.Revision, l.state.Summary().Checksum)
}

func (l *releaseLog) work(commands int) {
	for range commands / 2 {
		l.add(releaseWrites...)
		l.add(releaseOthers...)
	}
}

func (l *releaseLog) snapshot(s *fsm.State) []byte {
	var b bytes.Buffer
	sn := s.Snapshot()
	defer sn.Release()
	_, err := sn.WriteTo(&b)
	l.must(err)
	return b.Bytes()
}

// restore restores a backup, and later retries that.
func (l *releaseLog) restore(backup []byte, options string) {
	id := l.index
	l.apply(command.StageBackup(id, 0, backup))
	for range 2 {
		l.add(fmt.Sprintf(`restore_backup{id:%d size:%d %s}`, id, len(backup), options))
		l.work(40)
	}
}

// TestWriteFilesOfRelease writes the input of TestFilesOfEarlierReleases: a log that begins in the
// previous version, the outcome of each entry, and a snapshot. Without -release, it discards them.
func TestWriteFilesOfRelease(t *testing.T) {
	l := &releaseLog{Rand: rand.New(rand.NewPCG(1, command.Version)), t: t, state: fsm.New(), version: command.Version - 1, now: time.UnixMilli(1.8e12)}
	for _, c := range releaseSetup {
		l.add(c)
	}
	l.work(80)
	older := l.snapshot(l.state)
	l.work(40)
	l.restore(older, "")

	l.version++
	l.work(150)
	own := l.snapshot(l.state)
	l.restore(older, "access:true")

	// The second backup of another cluster has access rules that are newer than those of the first.
	other := &releaseLog{Rand: l.Rand, t: t, state: fsm.New(), version: l.version, now: l.now}
	other.add(`init_cluster{cluster_id:"two"}`)
	other.add(`configure{settings{history_revisions:20}}`)
	other.add(`report_archive{name:"z" keep_seconds:9000}`)
	for _, role := range []string{"b", "c"} {
		other.apply(command.Write(command.Put([]byte("a/0"), make([]byte, 1000))))
		other.add(`change_access{add_role{name:"` + role + `"}}`)
		l.restore(l.snapshot(other.state), "")
	}
	l.add(`grant_lease{id:102 ttl_ms:600000}`)
	l.work(100)
	l.add(`age_leases{term:$TERM elapsed_ms:1000}`)
	l.add(`announce_member{etcd_id:9 replaces:"node0" drained:true}`)
	l.add(`report_archive{name:"x" keep_seconds:9000 earlier{cluster_id:"two" revision:9 time_ms:$NOW}}`)
	middle := l.snapshot(l.state)
	l.work(100)
	l.restore(own, "exact:true")

	if !*release {
		return
	}
	dir := fmt.Sprint("testdata/version", command.Version)
	l.must(os.Mkdir(dir, 0o750))
	for name, data := range map[string][]byte{"log": l.log, "outcomes": l.outcomes, "snapshot": middle} {
		l.must(os.WriteFile(dir+"/"+name, data, 0o600))
	}
	t.Logf("%#v", l.state.Summary())
}
