//go:build linux && long

package operator

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/robustness/internal/harness"
)

var (
	firstSeed = flag.Uint64("seed", 1, "the seed of the first round; rounds with an odd seed are secured")
	hours     = flag.Float64("hours", 0, "start rounds with the following seeds for this long")
	times     = flag.Int("times", 0, "how often a round runs each procedure; 0 runs each once in one of two rounds, and ignores -hours and -only")
	only      = flag.String("only", "", "run only the procedures whose names contain this text")
)

func TestMain(m *testing.M) { os.Exit(harness.Main(m)) }

func TestOperator(t *testing.T) {
	if *times > 0 {
		steps := slices.Repeat(named(t, *only), *times)
		end := time.Now().Add(time.Duration(*hours * float64(time.Hour)))
		for seed := *firstSeed; seed == *firstSeed || time.Now().Before(end); seed++ {
			repeat := fmt.Sprintf("make operator HOURS=0 SEED=%d TIMES=%d ONLY='%s'", seed, *times, *only)
			if !t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) { playRound(t, seed, steps, repeat) }) {
				return
			}
		}
		return
	}
	// A round mostly waits for elections and timeouts, so two that share the table take half the time.
	// One of them is secured.
	var halves [2][]procedure
	for i, p := range procedures {
		halves[i%2] = append(halves[i%2], p)
	}
	for i, steps := range halves {
		t.Run(fmt.Sprint("half ", i+1), func(t *testing.T) {
			t.Parallel()
			playRound(t, *firstSeed+uint64(i), steps, "go test -tags long ./apps/keyval/robustness/operator")
		})
	}
}

// playRound prints the command that repeats a round that fails.
func playRound(t *testing.T, seed uint64, steps []procedure, repeat string) {
	t.Helper()
	r := &round{t: t, program: harness.Program(t), dir: harness.Dir(t), seed: seed, secured: seed%2 == 1}
	if err := r.play(steps); err != nil {
		t.Fatalf("%v\n%s has the nodes' files and output, and all commands in transcript.txt\nto repeat: %s", err, r.dir, repeat)
	}
}

// named returns the procedures whose names contain text.
func named(t *testing.T, text string) []procedure {
	t.Helper()
	found := slices.DeleteFunc(slices.Clone(procedures), func(p procedure) bool { return !strings.Contains(p.name, text) })
	if len(found) == 0 {
		t.Fatalf("no procedure is named %q", text)
	}
	return found
}

// round is a sequence of procedures on two new clusters.
type round struct {
	t       *testing.T
	program string
	dir     string
	seed    uint64
	secured bool     // the clusters have TLS and authentication
	env     []string // for all nodes and commands

	rand       *rand.Rand // the choices of the current procedure
	step       string
	transcript *os.File
	clusters   [2]*cluster
	files      []*file // all that commands have named
	names      int     // how many were handed out
	large      *largeCluster
}

// violation ends a round. [round.fail] panics with it, and [round.play] returns it.
type violation struct{ error }

// fail ends the round. Only the goroutine that plays it may call fail.
func (r *round) fail(format string, a ...any) {
	panic(violation{fmt.Errorf("seed %d, %s: %s", r.seed, r.step, fmt.Sprintf(format, a...))})
}

func (r *round) must(err error) {
	if err != nil {
		r.fail("%v", err)
	}
}

// play runs the steps in a random order, each on a random cluster, and returns the first violation.
func (r *round) play(steps []procedure) (err error) {
	defer func() {
		r.close()
		switch p := recover().(type) {
		case nil:
		case violation:
			err = p
		default:
			panic(p)
		}
	}()
	r.open()
	order := rand.New(rand.NewPCG(r.seed, 0))
	for i, n := range order.Perm(len(steps)) {
		began, c := time.Now(), r.clusters[order.IntN(len(r.clusters))]
		// Each step has its own source, so that a choice that depends on timing changes no later step.
		r.rand = rand.New(rand.NewPCG(r.seed, uint64(i+1)))
		r.step = fmt.Sprintf("step %d, %s: %s", i+1, c.name, steps[n].name)
		r.record("# %s", r.step)
		steps[n].run(c)
		c.bringUp(c.nodes...)
		r.check()
		c.replaceAdmin()
		r.t.Logf("seed %d, %s (%.1f s)", r.seed, r.step, time.Since(began).Seconds())
	}
	return nil
}

func (r *round) open() {
	r.step = "start"
	r.rand = rand.New(rand.NewPCG(r.seed, 0))
	var err error
	r.transcript, err = os.Create(filepath.Join(r.dir, "transcript.txt"))
	r.must(err)
	r.must(os.Symlink(r.program, filepath.Join(r.dir, "keyval")))
	r.env = append(r.env, "HOME="+r.dir, "PATH="+r.dir+":"+os.Getenv("PATH"))
	for i, name := range []string{"blue", "green"} {
		r.clusters[i] = r.newCluster(name, 3)
		r.clusters[i].start(r.clusters[i].nodes...)
	}
	for _, c := range r.clusters {
		c.bringUp(c.nodes...)
		c.replaceAdmin()
	}
	r.check()
}

func (r *round) close() {
	for _, c := range r.clusters {
		if c != nil {
			c.close()
		}
	}
	_ = r.transcript.Close() // only a person reads it
}

// record adds a line to the transcript.
func (r *round) record(format string, a ...any) {
	_, _ = fmt.Fprintln(r.transcript, time.Now().Format("15:04:05.000"), fmt.Sprintf(format, a...))
}

// newPath returns the name of a file that does not exist yet.
func (r *round) newPath(kind string) string {
	r.names++
	return filepath.Join(r.dir, fmt.Sprintf("%d.%s", r.names, kind))
}

const patience = harness.Patience

// await calls try until it succeeds.
func (r *round) await(what string, try func() error) { r.must(harness.Poll(r.t, what, try)) }

// spawn starts the program with more variables and a log. It may exit, and the round decides what
// that means.
func (r *round) spawn(log string, env []string, args ...string) *harness.Process {
	cmd := harness.Command(r.program, args...)
	cmd.Env = harness.Env(env...)
	p, err := harness.Launch(r.t, log, cmd)
	r.must(err)
	return p
}

func pick[T any](r *rand.Rand, from ...T) T { return from[r.IntN(len(from))] }
