package doctor

import (
	"strings"
	"testing"

	"github.com/forkbikash/keyval/client/api"
)

func TestRemedyForFullPrefix(t *testing.T) {
	const share = "has filled its share of the cluster's quota of 1GiB, and cannot grow"
	for w, want := range map[api.PrefixWarning]string{
		{Kind: api.PrefixFull, Prefix: "jobs/", Message: "uses 95 % of its quota of 1MiB"}:    "quota set",
		{Kind: api.PrefixFull, Prefix: "jobs/", Message: share, Share: true}:                  "quota_bytes",
		{Kind: api.PrefixFull, Other: "the group of all leases", Message: share, Share: true}: "lease list, quota_bytes",
	} {
		x := &Examination{Members: []*Member{{Status: &api.Status{Usage: &api.Usage{Prefixes: []api.PrefixWarning{w}}}}}}
		var r Report
		x.judgeQuota(&r)
		for _, advice := range []string{"quota set", "lease list", "quota_bytes"} {
			if got := r.last().Remedy; strings.Contains(got, advice) != strings.Contains(want, advice) {
				t.Errorf("%s: got the remedy %q, want it to name only %s", w, got, want)
			}
		}
	}
}

// The findings name prefixes, and an archive, which is for strangers, does not.
func TestPrefixesInFindingsButNotInArchive(t *testing.T) {
	x := &Examination{Members: []*Member{{ID: "n0", Metrics: []byte("keyval_keys 1\nkeyval_prefix_keys{prefix=\"secret/\"} 1\n"), Status: &api.Status{Usage: &api.Usage{
		WarningDetails: []api.Warning{{Code: api.WarningQuota, Message: "50 % of the quota of 1GiB is used, and at this rate it is full in 5m0s", Remedy: "delete keys"}},
		Prefixes:       []api.PrefixWarning{{Kind: api.PrefixCause, Prefix: "secret/a: b", Message: "grows"}, {Kind: api.PrefixFull, Prefix: "secret/c", Message: "is full"}},
	}}}}}
	var r Report
	x.judgeQuota(&r)
	if len(r.Findings) != 2 || !strings.HasSuffix(r.Findings[0].Message, `full in 5m0s; the prefix "secret/a: b" grows`) || r.Findings[1].Message != `the prefix "secret/c" is full` {
		t.Fatalf("got %+v", r.Findings)
	}
	a, err := NewArchive(x, &r, "v1")
	if err != nil {
		t.Fatal(err)
	}
	for name, content := range a.contents {
		if strings.Contains(string(content), "secret/") {
			t.Errorf("%s names a prefix:\n%s", name, content)
		}
	}
	if got := string(a.contents["nodes/n0/metrics.txt"]); got != "keyval_keys 1\n" {
		t.Errorf("got the metrics %q", got)
	}
}

func TestLeasesThatFillTheQuota(t *testing.T) {
	x := &Examination{Members: []*Member{{Status: &api.Status{Usage: &api.Usage{
		StateBytes: 1 << 20, QuotaBytes: 1 << 20, Prefixes: []api.PrefixWarning{{Kind: api.PrefixCause, Other: "leases", Message: "use 1MiB"}},
	}}}}}
	var r Report
	x.judgeQuota(&r)
	if f := r.last(); !strings.HasSuffix(f.Message, "leases use 1MiB") || !strings.Contains(f.Remedy, "keyval lease list") || strings.Contains(f.Remedy, "delete keys") {
		t.Errorf("got %+v, want the leases as the cause and in the remedy", f)
	}
}
