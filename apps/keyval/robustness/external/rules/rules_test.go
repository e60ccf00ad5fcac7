package rules

import (
	"flag"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/forkbikash/keyval/logstore/logstoretest"
	"github.com/forkbikash/keyval/rafttransport/transporttest"
)

var update = flag.Bool("update", false, "rewrite the pages")

const header = `<!-- Generated from the conformance kit by ` + "`make reference`" + `. Do not edit. -->

# Rules for a %s

[The kit](../custom-backends.md#%s) checks these rules in this order, each in a subtest of its name. The last column names the function of hashicorp/raft v1.7.3 that relies on the rule, or the interface that documents it. The other rules are advice, which a backend for keyval should follow too.

| name | rule | required by |
|---|---|---|
`

func row(name, description, reason, source string, required bool) string {
	by := "advice"
	if required {
		by = "`" + source + "`"
	}
	description = strings.ToUpper(description[:1]) + description[1:]
	return fmt.Sprintf("| `%s` | %s | %s |\n", name, strings.TrimSpace(description+". "+reason), by)
}

func TestReference(t *testing.T) {
	stores := fmt.Sprintf(header, "log store", "test-a-log-store")
	for _, r := range logstoretest.Rules() {
		stores += row(r.Name, r.Description, r.Reason, r.Source, r.RequiredByRaft())
	}
	transports := fmt.Sprintf(header, "transport", "test-a-transport")
	for _, r := range transporttest.Rules() {
		transports += row(r.Name, r.Description, r.Reason, r.Source, r.RequiredByRaft())
	}
	for name, want := range map[string]string{"log-store-rules.md": stores, "transport-rules.md": transports} {
		path := "../../../../../docs/reference/" + name
		if *update {
			if err := os.WriteFile(path, []byte(want), 0o644); err != nil {
				t.Fatal(err)
			}
		}
		if got, _ := os.ReadFile(path); string(got) != want { // a missing page differs too
			t.Errorf("docs/reference/%s is out of date: run make reference", name)
		}
	}
}
