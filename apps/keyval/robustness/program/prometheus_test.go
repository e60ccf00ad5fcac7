package program_test

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
)

const (
	rulesFile     = "../../../../deploy/prometheus/keyval.rules.yml"
	scrapeFile    = "../../../../deploy/prometheus/prometheus.yml"
	dashboardFile = "../../../../deploy/grafana/keyval.json"
)

func readText(t *testing.T, file string) string {
	t.Helper()
	b, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}

// found returns the distinct matches of a pattern's group.
func found(pattern, text string) (all []string) {
	for _, m := range regexp.MustCompile(pattern).FindAllStringSubmatch(text, -1) {
		all = append(all, m[1])
	}
	slices.Sort(all)
	return slices.Compact(all)
}

const alertNames = `(?m)^ *- alert: (\w+)$`

// The on-call engineer relies on each alert's link, and on names that a node really serves.
func TestAlertsAreExplained(t *testing.T) {
	t.Parallel()
	rules := readText(t, rulesFile)
	alerts := found(alertNames, rules)
	if told := found(`(?m)^## (Keyval\w+)$`, readText(t, "../../../../docs/alerts.md")); !slices.Equal(told, alerts) {
		t.Errorf("docs/alerts.md explains\n%q, and there are\n%q", told, alerts)
	}
	for _, name := range alerts {
		_, rule, _ := strings.Cut(rules, "- alert: "+name+"\n")
		rule, _, _ = strings.Cut(rule, "- alert: ")
		if want := "runbook_url: https://github.com/forkbikash/keyval/blob/main/docs/alerts.md#" + strings.ToLower(name) + "\n"; !strings.Contains(rule, want) {
			t.Errorf("%s does not lead to its paragraph", name)
		}
	}
	documented := found("(?m)^\\| `(keyval_\\w+)`", readText(t, "../../../../docs/reference/metrics.md"))
	for _, file := range []string{rulesFile, dashboardFile, "testdata/alerts.yml"} {
		for _, name := range found(`\b(keyval_\w+)`, readText(t, file)) {
			histogram := regexp.MustCompile(`_(bucket|sum|count)$`).ReplaceAllString(name, "")
			if !slices.Contains(documented, name) && !slices.Contains(documented, histogram) {
				t.Errorf("%s goes by %s, which docs/reference/metrics.md does not have", file, name)
			}
		}
	}
}

// made lists the alerts that TestMonitoring triggers. The others are tested in testdata/alerts.yml.
var made = []string{
	"KeyvalNoBackup", "KeyvalQuotaShort", "KeyvalLeaderChanges", "KeyvalMemberSilent",
	"KeyvalNodeDown", "KeyvalNoLeader", "KeyvalRequestsFail", "KeyvalNotReady", "KeyvalArchiveBehind",
}

func TestEveryAlertIsTested(t *testing.T) {
	t.Parallel()
	tested := slices.Concat(made, found(`(?m)^ +alertname: (\w+)\n +exp_alerts:`, readText(t, "testdata/alerts.yml")))
	slices.Sort(tested)
	tested = slices.Compact(tested)
	if all := found(alertNames, readText(t, rulesFile)); !slices.Equal(tested, all) {
		t.Errorf("tested are\n%q, and there are\n%q", tested, all)
	}
}
