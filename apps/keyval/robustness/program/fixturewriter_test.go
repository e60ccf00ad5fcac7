//go:build long

package program_test

import (
	"archive/tar"
	"bytes"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/klauspost/compress/zstd"
)

var releasedProgram = flag.String("release", "", "write fixtures with this program, whose file is named for its commit")

// TestWriteFixtures writes each kind of fixture that the program in -release can:
//
//	plain     a member on each store: with its whole log, with a snapshot and a log, and behind that
//	          snapshot; a backup; an archive
//	migrated  a member on each store, whose log was moved there
//	single    one member
//	secured   two members with the cluster's own CA
//	etcd      a member that was started with etcd's flags
//	sqlite    a member of keyval-sqlite, if its file is the program's with the suffix -sqlite
func TestWriteFixtures(t *testing.T) {
	if *releasedProgram == "" {
		t.Skip("only a release needs it: -release PROGRAM")
	}
	program, dir := *releasedProgram, filepath.Join(fixtureDir, filepath.Base(*releasedProgram))
	var format uint32
	for _, kind := range []struct {
		name   string
		since  uint32
		stores []string
	}{
		{"plain", 0, durableStores},
		{"migrated", 0, durableStores},
		{"single", 0, []string{"wal"}},
		{"secured", 3, []string{"wal", "bolt"}},
		{"etcd", 4, []string{"wal"}},
		{"sqlite", 0, []string{"sqlite"}},
	} {
		if kind.name == "sqlite" {
			program += "-sqlite"
		}
		if _, err := os.Stat(program); kind.name == "sqlite" && err != nil || format < kind.since {
			continue
		}
		t.Run(kind.name, func(t *testing.T) {
			f := &fixture{ownCluster: newFixtureCluster(t, kind.name), Kind: kind.name}
			f.program, f.Host = program, fmt.Sprintf("127.%d.%d.%d", 1+rand.IntN(254), rand.IntN(256), 1+rand.IntN(254))
			for _, store := range kind.stores {
				f.Members = append(f.Members, fixtureMember{Store: store})
			}
			f.write()
			format = f.Format
			if err := f.pack(filepath.Join(dir, kind.name+".tar.zst")); err != nil {
				t.Fatal(err)
			}
		})
	}
}

// write runs the cluster, and kills it. Snapshots hold the first round of writes, and logs the second.
func (f *fixture) write() {
	f.addNodes()
	f.bootstrap()
	f.use("first")
	snapshotting := f.nodes
	if f.Kind == "plain" {
		snapshotting = f.nodes[1:]
	}
	for _, n := range snapshotting {
		f.awaitSnapshotOfAll(n)
	}
	if f.Kind == "plain" {
		f.kill(f.nodes[2])
		f.fill("missed")
		f.awaitSnapshotOfAll(f.nodes[1])
	}
	f.restartWithoutSnapshots()

	if f.Archive = f.Kind == "plain" && f.Format >= 10; f.Archive {
		f.archive(func() { f.use("second") })
	} else {
		f.use("second")
	}
	if f.Backup = f.Kind == "plain" && f.Format >= 4; f.Backup {
		f.ask("backup", "backup")
	}
	f.record()
	f.kill(f.running()...)
	if f.Kind == "migrated" {
		for i, n := range f.nodes {
			f.Members[i].Store = next[f.Members[i].Store]
			f.run(filepath.Dir(n.Dir), nil, "log", "migrate", "-to", f.Members[i].Store, "./data")
		}
	}
}

// bootstrap starts the members. They get relative directories, because they store their command lines.
func (f *fixture) bootstrap() {
	absolute := f.line
	f.line = func(n *node) []string {
		args := n.Args(slices.Concat(fast, n.flags)...)
		if absolute != nil {
			args = absolute(n)
		}
		args[slices.Index(args, n.Dir)] = "./data"
		return args
	}
	for i, n := range f.nodes {
		if err := os.Mkdir(filepath.Dir(n.Dir), 0o700); err != nil {
			f.t.Fatal(err)
		}
		if i > 0 || f.Kind != "plain" {
			n.env = []string{"KEYVAL_SNAPSHOT_INTERVAL=50ms", "KEYVAL_SNAPSHOT_THRESHOLD=20", "KEYVAL_TRAILING_LOGS=5"}
		}
		switch {
		case i == 0 && f.Kind == "secured":
			n.flags = append(n.flags, "-secure")
			n.start()
			f.login(n)
			f.admit(n, 0)
			f.run(f.dir, nil, "login", "-token-file", filepath.Join(n.security(), "root.token"), "https://"+n.HTTP)
		case i == 0:
			n.start()
		case f.Kind == "secured":
			n.flags = append(n.flags, "-join", f.nodes[0].HTTP, "-join-token-file", "../join.token")
			n.start()
			n.awaitAuthorityKey()
		default:
			n.flags = append(n.flags, "-join", f.nodes[0].HTTP)
			n.start()
		}
		n.awaitReady()
	}
	f.members(f.nodes...)
	f.Format = f.nodes[0].mustStatus().CommandVersion
	f.awaitFormat(f.Format)
}

// awaitSnapshotOfAll writes until a member has a snapshot with all earlier writes.
func (f *fixture) awaitSnapshotOfAll(n *node) {
	want := f.leader().mustStatus().AppliedIndex
	f.fill("filler")
	await(f.t, "a snapshot of "+n.ID, func() error {
		own, _ := filepath.Glob(filepath.Join(n.Dir, "snapshots", "*[0-9]")) // the patterns are valid
		etcds, _ := filepath.Glob(filepath.Join(n.Dir, "member", "keyval", "snapshots", "*[0-9]"))
		for _, dir := range append(own, etcds...) {
			var term, index uint64
			if _, err := fmt.Sscanf(filepath.Base(dir), "%d-%d-", &term, &index); err == nil && index >= want {
				return nil
			}
		}
		return fmt.Errorf("none has entry %d", want)
	})
}

func (f *fixture) restartWithoutSnapshots() {
	for _, n := range f.running() {
		if n.env != nil {
			n.term()
			n.env = nil
			n.start()
			n.awaitReady()
		}
	}
	f.nodes[0].put("restarted", "yes")
}

func (f *fixture) fill(prefix string) {
	for i := range 25 {
		f.nodes[0].put(fmt.Sprint(prefix, i%5), fmt.Sprint(i))
	}
}

// ask runs a client command at the first member.
func (f *fixture) ask(args ...string) {
	f.t.Helper()
	var env []string
	if f.Kind != "secured" { // a login has its address
		env = []string{"KEYVAL_ENDPOINTS=" + f.nodes[0].HTTP}
	}
	f.run(f.dir, env, args...)
}

// use sends each kind of command that the release has. Nothing that it creates expires within decades.
func (f *fixture) use(round string) {
	n := f.nodes[0]
	keyval := func(line string) { f.ask(strings.Fields(strings.ReplaceAll(line, "@", round))...) }
	send := func(method, path, body string, to any) {
		a := n.ask(method, path, strings.ReplaceAll(body, "@", round))
		if err := errors.Join(a.is(http.StatusOK, ""), json.Unmarshal([]byte(a.body), to)); err != nil {
			f.t.Fatalf("%s %s: %v", method, path, err)
		}
	}
	var lease, revoked struct{ ID string }
	send(http.MethodPost, "/leases", `{"ttl":946080000}`, &lease)
	send(http.MethodPost, "/leases", `{"ttl":3600}`, &revoked)
	send(http.MethodPost, "/key", `{"@/a":"1","@/empty":"","@/old/1":"1","@/old/2":"2"}`, new(any))
	send(http.MethodPut, "/key/"+round+"/binary", "\x00\xff\xfe", new(any))
	send(http.MethodPost, "/txn", `{"compare":[{"key":"@/a","target":"value","op":"=","value":"1"}],
		"success":[{"op":"put","key":"@/a","value":"2"},{"op":"get","key":"@/a"}]}`, new(any))
	keyval("put -lease " + lease.ID + " @/leased kept")
	keyval("put -lease " + revoked.ID + " @/revoked gone")
	keyval("lease revoke " + revoked.ID)
	keyval("del -prefix @/old/")
	if f.Format >= 3 {
		keyval("role add @")
		keyval("role grant-permission -prefix @ readwrite @/")
		keyval(fmt.Sprint("settings max_operations=", 200+len(round)))
		if f.Token == "" {
			var token struct{ Secret string }
			send(http.MethodPost, "/users", fmt.Sprintf(`{"name":"anna","password":%q,"roles":["@"]}`, fixturePassword), new(any))
			send(http.MethodPost, "/tokens", `{"user":"anna"}`, &token)
			f.Token = token.Secret
		}
		send(http.MethodPost, "/users", `{"name":"@","roles":["@"]}`, new(any))
		send(http.MethodPost, "/tokens", `{"user":"@","name":"@"}`, new(any))
	}
	if f.Format >= 8 {
		before := f.leader().mustStatus().Revision
		keyval("put -m mistake @/a 3")
		keyval(fmt.Sprint("revert -to r", before, " @/a"))
	}
	if f.Format >= 9 {
		keyval("quota set @/ 1MiB")
	}
	if f.Format >= 12 {
		var mistake struct{ Revision uint64 }
		send(http.MethodPut, "/key/"+round+"/a", "4", &mistake)
		keyval(fmt.Sprint("revert -change ", mistake.Revision))
		var lines strings.Builder
		for i := range 250 { // more than max_operations, so that it takes a bulk transaction
			fmt.Fprintf(&lines, "K%d=%[1]d\n", i)
		}
		file := filepath.Join(f.t.TempDir(), "bulk.env")
		if err := os.WriteFile(file, []byte(lines.String()), 0o600); err != nil {
			f.t.Fatal(err)
		}
		f.ask("import", "-prefix", round+"/bulk/", file)
	}
}

// record asks the release for all that it holds.
func (f *fixture) record() {
	f.Answers = map[string]any{}
	for path, since := range map[string]uint32{
		"/keys": 1, "/leases": 1, "/settings": 3, "/users": 3, "/roles": 3, "/tokens?all": 3, "/access": 3, "/history?prefix=": 8, "/quotas": 9,
	} {
		if f.Format >= since {
			var answer any
			await(f.t, path, func() error { return f.leader().getJSON(path, &answer) })
			f.Answers[path] = answer
		}
	}
}

// kill kills members, and records their state.
func (f *fixture) kill(nodes ...*node) {
	f.awaitSameState()
	for _, n := range nodes {
		s := n.mustStatus()
		f.Members[slices.Index(f.nodes, n)].State = fixtureState{s.Revision, s.Keys, s.Checksum}
	}
	kill9(nodes...)
}

// pack writes the fixture's files to a .tar.zst.
func (f *fixture) pack(file string) error {
	text, err := json.Marshal(f)
	if err = errors.Join(err, os.WriteFile(filepath.Join(f.dir, "fixture.json"), text, 0o600), os.RemoveAll(filepath.Join(f.dir, "join.token"))); err != nil {
		return err
	}
	var unpacked bytes.Buffer
	files := tar.NewWriter(&unpacked)
	compressor, _ := zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.SpeedBestCompression)) // the option is valid
	err = errors.Join(files.AddFS(os.DirFS(f.dir)), files.Close(), os.MkdirAll(filepath.Dir(file), 0o750))
	return errors.Join(err, os.WriteFile(file, compressor.EncodeAll(unpacked.Bytes(), nil), 0o600))
}
