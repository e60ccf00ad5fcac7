//go:build unix && long

package main

import (
	"bytes"
	"os"
	"regexp"
	"testing"
	"time"
)

// The nodes are processes of this test.
func TestMain(m *testing.M) {
	if dir := os.Getenv(tracesIn); dir != "" {
		runNode(dir)
		return
	}
	os.Exit(m.Run())
}

func TestWritesAreCounted(t *testing.T) {
	var out bytes.Buffer
	w := work{clients: 2, nodes: 3, lines: 100, flags: "-log-store=wal", duration: 200 * time.Millisecond}
	if err := w.run(t.Context(), &out); err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{
		`leader: [1-9]\d* operations in [1-9]\d* entries`,
		`follower: [1-9]\d* operations`,
		`(?m)^[1-9]\d*\.\d+ +\d+\.\d+ +goroutines woken`,
		`node/\w+\.go:\d+ \S+propose +node/\w+\.go:\d+ `, // a response wakes the writer
	} {
		if !regexp.MustCompile(want).Match(out.Bytes()) {
			t.Errorf("nothing matches %s in\n%s", want, out.Bytes())
		}
	}
}
