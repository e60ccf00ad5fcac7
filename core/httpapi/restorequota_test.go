package httpapi

import (
	"bytes"
	"fmt"
	"net/http"
	"testing"

	"github.com/forkbikash/keyval/core/command"
	"github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/fsm"
)

func TestQuotaAfterRestore(t *testing.T) {
	const mib, standard = 1 << 20, 4 << 30
	settings := func(quota uint64) *pbSettings { return &pbSettings{QuotaBytes: &quota} }
	derived := func(quota uint64) *pbCommand { return command.ConfigureDefaults(settings(quota)) }
	chosen := func(quota uint64) *pbCommand { return command.Configure(settings(quota)) }
	start := func(commands ...*pbCommand) (derivedQuotaNode, *Handler) {
		n := derivedQuotaNode{restoringNode{newStateNode()}}
		member := command.SetMember(&commandpb.Member{Id: "n1", Incarnation: 1, CommandVersion: command.Version})
		for _, c := range append([]*pbCommand{member, command.SetMinVersion(command.Version)}, commands...) {
			if r, err := n.Propose(t.Context(), c); err != nil || r.Err != nil {
				t.Fatal(err, r.Err)
			}
		}
		h := newHandler(n, testOptions{})
		t.Cleanup(func() { h.stop() })
		return n, h
	}
	backup := func(quota *pbCommand, megabytes int) string {
		commands := []*pbCommand{quota}
		for i := range megabytes {
			commands = append(commands, command.Write(command.Put(fmt.Append(nil, i), make([]byte, 1_000_000))))
		}
		_, h := start(commands...)
		return send(h, "GET", "/backup", "", "").Body.String()
	}
	imported := func(quota uint64) string {
		var file bytes.Buffer
		c, err := fsm.Compose(&file, 1, settings(quota))
		if err == nil {
			err = c.End(nil)
		}
		if err != nil {
			t.Fatal(err)
		}
		return file.String()
	}
	for _, test := range []struct {
		name       string
		cluster    *pbCommand
		backup     string
		exact      bool
		want       uint64
		wantChosen bool
	}{
		{"small cluster", derived(50 * mib), backup(derived(standard), 1), false, 50 * mib, false},
		{"large cluster", derived(standard), backup(derived(50*mib), 1), false, standard, true},
		{"same default", derived(50 * mib), backup(derived(50*mib), 1), false, 50 * mib, false},
		{"set in the cluster", chosen(50 * mib), backup(derived(standard), 1), false, 50 * mib, true},
		{"no limit in the cluster", chosen(0), backup(derived(50*mib), 1), false, 0, true},
		{"set in the backup", derived(50 * mib), backup(chosen(standard), 1), false, standard, true},
		{"set in an old backup", derived(50 * mib), backup(derived(2*standard), 1), false, 2 * standard, true},
		{"more data than the quota", derived(2 * mib), backup(derived(standard), 3), false, 4 * mib, false},
		{"exact", derived(50 * mib), backup(derived(20*mib), 1), true, 20 * mib, false},
		{"import", derived(50 * mib), imported(50 * mib), false, 50 * mib, false},
		{"import with a quota", derived(50 * mib), imported(20 * mib), false, 20 * mib, true},
	} {
		n, h := start(test.cluster)
		if w := send(h, "PUT", "/restore/1?offset=0", "", test.backup); w.Code != http.StatusOK {
			t.Fatalf("%s: %s", test.name, w.Body)
		}
		for range 2 { // the answer may be lost
			w := send(h, "POST", "/restore/1", "", fmt.Sprintf(`{"size":%d,"exact":%t}`, len(test.backup), test.exact))
			if got := n.Status().QuotaBytes; w.Code != http.StatusOK || got != test.want || n.State().QuotaChosen() != test.wantChosen {
				t.Errorf("%s: got %s, the quota %d and chosen %t, want %d and %t", test.name, w.Body, got, n.State().QuotaChosen(), test.want, test.wantChosen)
			}
		}
	}
}
