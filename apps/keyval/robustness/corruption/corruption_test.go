package corruption

import (
	"flag"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"net"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/forkbikash/keyval/apps/keyval/robustness/report"
)

// casesEnv sets the approximate number of cases of each kind per store, or "all". If it is set, the
// table is written.
const casesEnv = "KEYVAL_CORRUPTION_CASES"

// fewCases damages each file in each way about once.
const fewCases = 10

func TestMain(m *testing.M) {
	if addr := os.Getenv(workerEnv); addr != "" {
		work(addr)
		return
	}
	flag.Parse()
	os.Exit(m.Run())
}

// No damage to a node's files makes it serve wrong data. Either it has all acknowledged writes, or it
// refuses to start and says why.
func TestDamagedNodeNeverServesWrongData(t *testing.T) {
	most, asked := fewCases, os.Getenv(casesEnv)
	if asked == "all" {
		most = math.MaxInt
	} else if asked != "" {
		var err error
		if most, err = strconv.Atoi(asked); err != nil || most < 1 {
			t.Fatalf("%s=%s: want a number above 0, or all", casesEnv, asked)
		}
	}
	of, err := openTable(os.Getenv(report.FiguresEnv))
	if err != nil {
		t.Fatal(err)
	}
	damageNodes(t, most, of)
}

// damageNodes runs about most cases of each kind for each store.
func damageNodes(t *testing.T, most int, of *table) {
	t.Helper()
	t.Run("on", func(t *testing.T) {
		for _, store := range stores {
			t.Run(store, func(t *testing.T) {
				t.Parallel()
				damageAll(t, store, most, of)
			})
		}
	})
	if err := of.save(); err != nil {
		t.Error(err)
	}
	t.Logf("\n%s", of.String())
}

var stores = append([]string{"bolt", "wal", "pebble"}, slices.Sorted(maps.Keys(more))...)

// smallest are settings that make the files of a store small.
var smallest = map[string]string{"wal": "wal:segment=64KiB"}

func damageAll(t *testing.T, store string, most int, of *table) {
	dir := shortLived(t)
	setting := store
	if s := smallest[store]; s != "" {
		setting = s
	}
	first := ownAddr(t)
	it, err := take(setting, dir+"/whole", first)
	if err != nil {
		t.Fatal(err)
	}
	cases := make(chan damage)
	var working sync.WaitGroup
	for i := range 2 {
		addr := first
		if i > 0 {
			addr = ownAddr(t)
		}
		working.Go(func() {
			w := &worker{addr: addr}
			for d := range cases {
				if err := w.try(fmt.Sprint(dir, "/", i), store, d, of); err != nil {
					t.Errorf("%s: %s: %v", d.what, d.where, err)
				}
			}
			if err := w.close(); err != nil {
				t.Error(err)
			}
		})
	}
	done := of.made(store)
	it.cases(most, rand.New(rand.NewPCG(1, 1)), func(d damage) {
		if done--; done < 0 {
			cases <- d
		}
	})
	close(cases)
	working.Wait()
}

// try runs one case. It returns an error for forbidden behavior.
func (w *worker) try(dir, store string, d damage, of *table) error {
	if err := os.RemoveAll(dir); err != nil {
		return err
	}
	if err := d.files.write(dir); err != nil {
		return err
	}
	got, err := w.do(order{dir, d.want})
	if err != nil {
		return err
	}
	if err := of.add(d.what, store, got.Kind); err != nil {
		return err
	}
	if got.Kind == wrong || got.Kind == broken {
		return fmt.Errorf("%s: %s", got.Kind, got.Says)
	}
	if got.Kind == refused && !strings.Contains(got.Says, dir) && !strings.Contains(got.Says, "data directory") {
		return fmt.Errorf("it does not say what is damaged: %s", got.Says)
	}
	return nil
}

// shortLived returns a directory in memory if possible, because the nodes sync constantly and the test
// needs no durability.
func shortLived(t *testing.T) string {
	t.Helper()
	dir, err := os.MkdirTemp("/dev/shm", "keyval-")
	if err != nil {
		return t.TempDir()
	}
	t.Cleanup(func() {
		if err := os.RemoveAll(dir); err != nil {
			t.Error(err)
		}
	})
	return dir
}

// ownAddr returns a loopback address that only this test uses, if the system has more than one.
func ownAddr(t *testing.T) string {
	t.Helper()
	for _, host := range []string{fmt.Sprintf("127.%d.%d.%d", 1+rand.IntN(254), rand.IntN(256), 1+rand.IntN(254)), "127.0.0.1"} {
		if l, err := net.Listen("tcp", net.JoinHostPort(host, "0")); err == nil {
			addr := l.Addr().String()
			l.Close()
			return addr
		}
	}
	t.Fatal("there is no loopback address")
	return ""
}
