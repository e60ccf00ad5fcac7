package snapshots

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"os"
	"os/exec"
	"strconv"
	"testing"
	"time"

	"github.com/cespare/xxhash/v2"
)

// writerEnv names the directory in which the test's own program writes snapshots until it
// is killed.
const writerEnv = "KEYVAL_TEST_SNAPSHOTS"

func TestMain(m *testing.M) {
	if base := os.Getenv(writerEnv); base != "" {
		fmt.Println(writeForEver(base))
		os.Exit(1)
	}
	os.Exit(m.Run())
}

// stateAt returns the state at an index. A tenth of it changes from one index to the next, and
// occasionally all of it.
func stateAt(index uint64) (s aState) {
	for i := range uint64(100) {
		version := (index+i)/10 + index/30*1000
		b := make([]byte, 800)
		for at := 0; at < len(b); at += 8 {
			binary.LittleEndian.PutUint64(b[at:], xxhash.Sum64String(fmt.Sprint(i, version, at)))
		}
		s = append(s, b)
	}
	return s
}

// writeForEver writes snapshots continuously, and prints the index of each completed one.
func writeForEver(base string) error {
	newest, err := Newest(base)
	if err != nil {
		return err
	}
	opened, err := OpenShared(base, slog.New(slog.DiscardHandler), func(bool) error { return nil })
	if err != nil {
		return err
	}
	s := opened.(store)
	s.shareFrom, s.roomFrom = 1000, 20_000
	for index := newest + 1; ; index++ {
		if _, err := writeState(s, index, stateAt(index)); err != nil {
			return err
		}
		fmt.Println(index)
	}
}

// A node is killed while it writes snapshots, links their files and removes old ones. Every
// remaining snapshot is intact, and no finished one is missing.
func TestKilledWhileSnapshotsAreWritten(t *testing.T) { killWriters(t, 5) }

// killWriters kills one process after the other, and returns how many left a newest snapshot that
// shares files.
func killWriters(t *testing.T, times int) (shared int) {
	t.Helper()
	base := t.TempDir()
	for range times {
		finished := killWriter(t, base)
		all, err := Read(base)
		if err != nil || len(all) == 0 || all[0].Index < finished || len(all) > retained+1 {
			t.Fatalf("there are %d snapshots, %v; want one of index %d", len(all), err, finished)
		}
		if err := checkStates(all); err != nil {
			t.Fatal(err)
		}
		if all[0].parts != nil {
			shared++
		}
	}
	return shared
}

// killWriter starts a process that writes snapshots, and kills it at a random time. It returns the
// index of the last completed one.
func killWriter(t *testing.T, base string) (finished uint64) {
	t.Helper()
	cmd := exec.Command(os.Args[0])
	cmd.Env = append(os.Environ(), writerEnv+"="+base)
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	lines, left := bufio.NewScanner(out), 1+rand.IntN(4)
	for lines.Scan() {
		index, err := strconv.ParseUint(lines.Text(), 10, 64)
		if err != nil {
			t.Errorf("it says %s", lines.Text())
			break
		}
		finished = index
		if left--; left == 0 {
			time.AfterFunc(time.Duration(rand.IntN(10_000))*time.Microsecond, func() { _ = cmd.Process.Kill() })
		}
	}
	_ = cmd.Process.Kill() // it may be dead
	_ = cmd.Wait()         // it was killed
	return finished
}

// checkStates reads all snapshots, each of which must be intact.
func checkStates(all Files) error {
	for _, f := range all {
		state, err := f.State()
		if err := errors.Join(f.Err, err); err != nil {
			return err
		}
		got, err := io.ReadAll(state)
		if err := errors.Join(err, state.Close()); err != nil {
			return err
		}
		if !bytes.Equal(got, stateAt(f.Index).bytes()) {
			return fmt.Errorf("%s holds another state", f.ID)
		}
	}
	return nil
}
