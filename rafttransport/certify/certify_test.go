package certify

import (
	"bytes"
	"encoding/json"
	"encoding/xml"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/rafttransport"
	"github.com/forkbikash/keyval/rafttransport/internal/kit"
	"github.com/forkbikash/keyval/rafttransport/memtransport"
	"github.com/forkbikash/keyval/rafttransport/transporttest"
)

// forgetful is a transport without pipelines whose votes are lost.
type forgetful struct {
	rafttransport.Transport
	raft.WithPreVote
}

func (forgetful) RequestVote(raft.ServerID, raft.ServerAddress, *raft.RequestVoteRequest, *raft.RequestVoteResponse) error {
	return errors.New("<b>lost</b> | gone")
}

func (forgetful) AppendEntriesPipeline(raft.ServerID, raft.ServerAddress) (raft.AppendPipeline, error) {
	return nil, raft.ErrPipelineReplicationNotSupported
}

// These are checked in child processes, which re-execute this test and reach this list too.
func contestants() []Transport {
	var n atomic.Int64
	bind := func() string { return "node" + strconv.FormatInt(n.Add(1), 10) }
	net := new(memtransport.Network)
	return []Transport{
		{Name: "whole", Open: net.Open, Bind: bind},
		{Name: "a <i>wrong</i> one", Open: func(c rafttransport.Config) (rafttransport.Transport, error) {
			t, err := net.Open(c)
			if err != nil {
				return nil, err
			}
			return forgetful{t, t.(raft.WithPreVote)}, nil
		}, Bind: bind},
	}
}

// In a child, the Survey of its transport does not return.
func TestMain(m *testing.M) {
	if os.Getenv("KEYVAL_TRANSPORT_CHILD") != "" {
		_, err := judge(append(contestants(), hanging(), ignoringTLS(), withURLs()), transporttest.Survey, 0, io.Discard)
		panic(err)
	}
	os.Exit(m.Run())
}

// recorded returns the verdicts that matter to these tests without checking any rule, which would take
// a minute. TestWithRealSurvey shows that the kit reaches the same ones.
func recorded(t Transport, _ time.Duration, told func(transporttest.Verdict)) (all []transporttest.Verdict, _ error) {
	lost, lacks := transporttest.Verdict{Broken: "<b>lost</b> | gone"}, transporttest.Verdict{Lacks: true}
	verdicts := map[string]map[string]transporttest.Verdict{
		"a <i>wrong</i> one": {"together": lost, "random": lost, "pipeline-close": lacks, "strangers": lacks},
		"plain":              {"tls": {Broken: "it sends plain text"}},
		"urls":               {"listener-silent": {Broken: "the kit cannot connect", Unchecked: true}},
	}[t.Name]
	for _, rule := range transporttest.Rules() {
		v := verdicts[rule.Name]
		v.Rule = rule
		told(v)
		all = append(all, v)
	}
	return all, nil
}

func TestScorecard(t *testing.T) { testScorecard(t, recorded) }

func testScorecard(t *testing.T, check surveyor) {
	t.Helper()
	dir := t.TempDir()
	docs := filepath.Join(dir, "page.md")
	if err := os.WriteFile(docs, []byte("before\n"+docsBegin+"\nstale tables\n"+docsEnd+"\nafter\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	var out, progress bytes.Buffer
	if got := run([]string{"certify", "-dir", dir, "-docs", docs, "-limit", "10s", "-require"}, &out, &progress, contestants(), check); got != kit.ExitFailure {
		t.Fatalf("got exit code %d, want %d for a broken rule: %s%s", got, kit.ExitFailure, &out, &progress)
	}
	if want := "1 of " + strconv.Itoa(len(transporttest.Rules())) + " rules checked"; !strings.Contains(progress.String(), ": "+want) || !strings.Contains(progress.String(), ", the last was ") {
		t.Errorf("got the progress %s, want a line for each rule, also if it passes", &progress)
	}
	read := func(name string) string {
		text, err := os.ReadFile(filepath.Join(dir, name))
		if err != nil {
			t.Fatal(err)
		}
		return string(text)
	}
	var c Card
	if err := json.Unmarshal([]byte(read("scorecard.json")), &c); err != nil {
		t.Fatal(err)
	}
	if len(c.Transports) != 2 || c.Transports[0].Outcome != Passed || c.Transports[1].Outcome != Broken || !c.Transports[0].Passes || c.Transports[1].Passes {
		t.Errorf("got %s, want the first to keep all and the second not", c.text())
	}
	for _, rule := range transporttest.Rules() {
		found := c.Transports[1].of(rule)
		if found.Advice == rule.RequiredByRaft() {
			t.Errorf("%s: got %+v, want only advice marked as such", rule.Name, found)
		}
		if want := map[string]Outcome{"together": Broken, "random": Broken, "encode-peer": Passed, "pipeline-close": Unsupported, "strangers": Unsupported}[rule.Name]; want != "" && found.Outcome != want {
			t.Errorf("%s: got %+v, want %s", rule.Name, found, want)
		}
	}
	for name, want := range map[string]string{
		"index.html": "a &lt;i&gt;wrong&lt;/i&gt; one", "page.md": "before\n" + docsBegin + "\n| transport |",
		"whole.svg": "#2a7d2e", "a--i-wrong--i--one.svg": "#b3372b",
	} {
		text := read(name)
		if !strings.Contains(text, want) || strings.Contains(text, "<b>lost") {
			t.Errorf("%s: want %q in it and text as text: %s", name, want, text)
		}
		if strings.HasSuffix(name, ".svg") {
			wellFormed(t, text)
		}
	}
	if text := read("page.md"); !strings.HasSuffix(text, docsEnd+"\nafter\n") || strings.Contains(text, "stale") {
		t.Errorf("page.md lost what is around the tables: %s", text)
	}
}

// stuck is a transport whose Close never returns.
type stuck struct{ rafttransport.Transport }

func (stuck) Close() error { select {} }

func hanging() Transport {
	whole := contestants()[0]
	return Transport{Name: "stuck", Bind: whole.Bind, Open: func(c rafttransport.Config) (rafttransport.Transport, error) {
		inner, err := whole.Open(c)
		return stuck{inner}, err
	}}
}

func ignoringTLS() Transport {
	whole := contestants()[0]
	return Transport{Name: "plain", Bind: whole.Bind, Open: func(c rafttransport.Config) (rafttransport.Transport, error) {
		c.TLS = nil
		return whole.Open(c)
	}}
}

func TestRequireIncludesTLS(t *testing.T) { testRequireIncludesTLS(t, recorded) }

func testRequireIncludesTLS(t *testing.T, check surveyor) {
	t.Helper()
	var out bytes.Buffer
	code := run([]string{"certify", "-dir", t.TempDir(), "-require", "-allow-unchecked"}, &out, &out, []Transport{ignoringTLS()}, check)
	if want := "plain accepts Config.TLS, but is not secure"; code != kit.ExitFailure || !strings.Contains(out.String(), want) {
		t.Errorf("got exit code %d and %s, want %d and %q", code, &out, kit.ExitFailure, want)
	}
}

// withURLs returns a correct transport with addresses that the kit cannot dial.
func withURLs() Transport {
	whole := contestants()[0]
	return Transport{Name: "urls", Open: whole.Open, Bind: func() string { return "mem://" + whole.Bind() + ":1" }}
}

func TestUncheckedRuleDoesNotPass(t *testing.T) { testUncheckedRuleDoesNotPass(t, recorded) }

func testUncheckedRuleDoesNotPass(t *testing.T, check surveyor) {
	t.Helper()
	for flag, want := range map[string]int{"-allow-unchecked=false": kit.ExitFailure, "-allow-unchecked": 0} {
		t.Run(flag, func(t *testing.T) {
			t.Parallel()
			dir := t.TempDir()
			var out bytes.Buffer
			code := run([]string{"certify", "-dir", dir, "-require", flag}, &out, &out, []Transport{withURLs()}, check)
			if says := "listener-silent: the kit cannot connect"; code != want || !strings.Contains(out.String(), says) {
				t.Errorf("got exit code %d and %s, want %d and %q", code, &out, want, says)
			}
			for name, says := range map[string]string{"urls.svg": "not checked", "scorecard.json": `"passes": false`, "index.html": "<h2>Not checked"} {
				if text, err := os.ReadFile(filepath.Join(dir, name)); !bytes.Contains(text, []byte(says)) {
					t.Errorf("%s: got %s, %v; want %q", name, text, err, says)
				}
			}
		})
	}
}

func TestStopsAtCloseThatHangs(t *testing.T) {
	var out bytes.Buffer
	code := run([]string{"certify", "-dir", t.TempDir(), "-limit", "300ms", "-require", "-allow-unchecked"}, &out, &out, []Transport{hanging()}, transporttest.Survey)
	for _, want := range []string{"stuck: 1 of", "stuck could not be checked: Close returns"} {
		if code != kit.ExitFailure || !strings.Contains(out.String(), want) {
			t.Errorf("got exit code %d and %s, want %d and %q", code, &out, kit.ExitFailure, want)
		}
	}
}

func wellFormed(t *testing.T, text string) {
	t.Helper()
	d := xml.NewDecoder(strings.NewReader(text))
	for {
		if _, err := d.Token(); errors.Is(err, io.EOF) {
			return
		} else if err != nil {
			t.Fatalf("%v in %s", err, text)
		}
	}
}

func TestCommandLine(t *testing.T) {
	plain := filepath.Join(t.TempDir(), "plain.md")
	if err := os.WriteFile(plain, []byte("no place"), 0o600); err != nil {
		t.Fatal(err)
	}
	twice := []Transport{{Name: "a"}, {Name: "a"}}
	for name, tc := range map[string]struct {
		args []string
		of   []Transport
		code int
		says string
	}{
		"help":              {[]string{"-h"}, contestants(), 0, "whole"},
		"unknown flag":      {[]string{"-x"}, contestants(), kit.ExitUsage, "-x"},
		"an argument":       {[]string{"x"}, contestants(), kit.ExitUsage, `unexpected argument "x"`},
		"no time":           {[]string{"-limit", "0s"}, contestants(), kit.ExitUsage, "-limit must be positive"},
		"unknown transport": {[]string{"-transports", "whole,other"}, contestants(), kit.ExitUsage, `unknown transport "other": want one of whole`},
		"one name twice":    {nil, twice, kit.ExitUsage, "unique name"},
		"no place in docs":  {[]string{"-docs", plain}, contestants(), kit.ExitUsage, "add the lines " + docsBegin},
		"no docs":           {[]string{"-docs", plain + "x"}, contestants(), kit.ExitUsage, "no such file"},
	} {
		t.Run(name, func(t *testing.T) {
			var out bytes.Buffer
			if got := run(append([]string{"certify"}, tc.args...), &out, &out, tc.of, recorded); got != tc.code || !strings.Contains(out.String(), tc.says) {
				t.Errorf("got exit code %d and %q, want %d and %q", got, &out, tc.code, tc.says)
			}
			if lines := strings.Count(out.String(), "\n"); tc.code == kit.ExitUsage && lines != 1 {
				t.Errorf("got %d lines, want 1", lines)
			}
		})
	}
}
