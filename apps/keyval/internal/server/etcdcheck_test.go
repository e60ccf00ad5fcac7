package server

import (
	"strings"
	"testing"

	"github.com/forkbikash/keyval/apps/keyval/internal/etcd/etcdcheck"
	"github.com/forkbikash/keyval/core/access"
)

func TestCheckListsCallsThatNeedAUser(t *testing.T) {
	for https, byName := range map[HTTPS]bool{{}: false, {Clients: "ca.crt"}: true, {Clients: "ca.crt", IgnoreNames: true}: false} {
		k := &conversionCheck{&server{cfg: Config{HTTPS: https}}, new(etcdcheck.Report)}
		k.describeAccess(access.Records{})
		got := strings.Join(k.report.Differences, "\n")
		if !strings.Contains(got, "/metrics") || strings.Contains(got, "etcdctl user add") != byName {
			t.Errorf("%+v: got %q, want /metrics, and the user to add only if certificates name users", https, got)
		}
	}
}
