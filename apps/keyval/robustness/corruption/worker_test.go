package corruption

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
)

// workerEnv holds the address at which a worker's nodes serve. A node runs in a separate process of
// this test binary, because a damaged file may crash a store.
const workerEnv = "KEYVAL_CORRUPTION_WORKER"

// order tells a worker to start a node on a directory.
type order struct {
	Dir string
	// Want is the data that the node had. If the last write was not acknowledged, the second value is
	// also acceptable.
	Want []content
}

// outcome is what a node did.
type outcome struct {
	Kind kind
	Says string // why it refuses, or what is wrong
}

type kind string

const (
	harmless kind = "harmless" // all data is present
	repaired kind = "repaired" // only unacknowledged data is gone
	refused  kind = "refused"  // it does not start, and says why
	broken   kind = "broken"   // the process crashed
	wrong    kind = "wrong"    // it serves wrong data
)

func work(addr string) {
	orders, answers := json.NewDecoder(os.Stdin), json.NewEncoder(os.Stdout)
	for {
		var o order
		if err := orders.Decode(&o); err != nil {
			return // the test is over
		}
		if err := answers.Encode(o.carryOut(addr)); err != nil {
			return
		}
	}
}

func (o order) carryOut(addr string) outcome {
	s, err := start(o.Dir, addr)
	if err != nil {
		return outcome{wrong, err.Error()}
	}
	defer s.close()
	ready, err := s.awaitReady()
	if err != nil {
		return outcome{wrong, err.Error()}
	}
	if !ready {
		return outcome{refused, s.out.last()}
	}
	got, err := s.content()
	if err != nil {
		select {
		case <-s.ended: // it detected the damage only now
			return outcome{refused, s.out.last()}
		default:
			return outcome{wrong, err.Error()}
		}
	}
	for i, want := range o.Want {
		if err = got.fits(want); err == nil {
			return outcome{Kind: []kind{harmless, repaired}[i]}
		}
	}
	return outcome{wrong, err.Error()}
}

// worker is a process that starts nodes.
type worker struct {
	addr    string
	cmd     *exec.Cmd
	orders  io.WriteCloser
	answers *bufio.Scanner
	said    *strings.Builder
	done    int
}

// renewed is the number of nodes after which a worker is replaced, because each leaks resources.
const renewed = 1000

// do starts a node on a directory.
func (w *worker) do(o order) (outcome, error) {
	if w.cmd == nil || w.done == renewed {
		if err := errors.Join(w.close(), w.start()); err != nil {
			return outcome{}, err
		}
	}
	w.done++
	line, err := json.Marshal(o)
	if err != nil {
		return outcome{}, err
	}
	if _, err := fmt.Fprintf(w.orders, "%s\n", line); err != nil {
		return outcome{}, err
	}
	var it outcome
	if w.answers.Scan() {
		err := json.Unmarshal(w.answers.Bytes(), &it)
		if strings.Contains(it.Says, "log store hangs") {
			err = errors.Join(err, w.close()) // the node has not exited, and still holds its address
		}
		return it, err
	}
	_ = w.cmd.Wait() // it crashed, and its output says why
	w.cmd = nil
	return outcome{broken, firstCause(w.said.String())}, nil
}

// firstCause returns the fatal message of a Go process or of pebble.
func firstCause(said string) string {
	for line := range strings.Lines(said) {
		for _, sign := range []string{"panic: ", "fatal error: ", "unexpected fault", "keyval: "} {
			if strings.Contains(line, sign) {
				return strings.TrimSpace(line)
			}
		}
	}
	return strings.TrimSpace(said[strings.LastIndexByte(strings.TrimSpace(said), '\n')+1:])
}

func (w *worker) start() (err error) {
	w.cmd = exec.Command(os.Args[0])
	w.cmd.Env = append(os.Environ(), workerEnv+"="+w.addr)
	w.said, w.done = new(strings.Builder), 0
	w.cmd.Stderr = w.said
	if w.orders, err = w.cmd.StdinPipe(); err != nil {
		return err
	}
	out, err := w.cmd.StdoutPipe()
	if err != nil {
		return err
	}
	w.answers = bufio.NewScanner(out)
	w.answers.Buffer(nil, 1<<20)
	return w.cmd.Start()
}

func (w *worker) close() error {
	if w.cmd == nil {
		return nil
	}
	_ = w.orders.Close() // this makes it exit
	err := w.cmd.Wait()
	w.cmd = nil
	return err
}
