package httpapi

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/core/command"
	"github.com/forkbikash/keyval/core/command/commandpb"
)

// A change applies from the next request on, and changing the setting that a problem names solves
// it.
func TestSettings(t *testing.T) {
	large := strings.Repeat("v", 5<<20)
	all := func(quota, key, value int) string {
		return fmt.Sprintf(`{"history_revisions":100000,"history_bytes":67108864,"quota_bytes":%d,"max_key_bytes":%d,"max_value_bytes":%d,`+
			`"max_operations":128,"idempotency_requests":100000,"idempotency_bytes":16777216,"max_sessions":10000,"max_requests_per_second":0,"max_requests_at_once":0,"remove_silent_after_seconds":0,"journal_bytes":33554432,"reserve_percent":0,"hide_compacted":0}`, quota, key, value)
	}
	run(t, newHandler(newStateNode(), testOptions{}), []step{
		{"PUT", "/key/a", "", large, 413, api.CodeBodyTooLarge, ""},
		{"PUT", "/key/a", "", large[:2<<20], 413, api.CodeValueTooLarge, ""},
		{"PATCH", "/settings", "", `{"max_value_bytes":5242880,"max_key_bytes":3}`, 200, all(4<<30, 3, 5<<20), ""},
		{"PUT", "/key/a", "", large, 200, `{"revision":1}`, `"1"`},
		{"PUT", "/key/abcd", "", "", 413, api.CodeKeyTooLong, ""},
		{"GET", "/settings", "", "", 200, all(4<<30, 3, 5<<20), ""},
		{"PATCH", "/settings", "", `{"quota_bytes":1}`, 200, all(1, 3, 5<<20), ""},
		{"PUT", "/key/b", "", "1", 507, api.CodeQuotaExceeded, ""},
		{"PATCH", "/settings", "", `{"quota_bytes":0}`, 200, all(0, 3, 5<<20), ""},
		{"PUT", "/key/b", "", "1", 200, `{"revision":2}`, `"2"`},
	})
}

func TestMalformedSettings(t *testing.T) {
	n := newStateNode()
	h := newHandler(n, testOptions{})
	before := call(h, "GET", "/settings", "").Body.String()
	for body, code := range map[string]string{
		``:   api.CodeMalformedJSON,
		`{`:  api.CodeMalformedJSON,
		`{}`: api.CodeInvalidType, `[]`: api.CodeInvalidType, `null`: api.CodeInvalidType, `7`: api.CodeInvalidType,
		`{"no_such":1}`:                        api.CodeUnknownField,
		`{"quota_bytes":1,"quota_bytes":2}`:    api.CodeDuplicateField,
		`{"quota_bytes":null}`:                 api.CodeInvalidSetting,
		`{"quota_bytes":-1}`:                   api.CodeInvalidSetting,
		`{"quota_bytes":"1"}`:                  api.CodeInvalidSetting,
		`{"quota_bytes":1.5}`:                  api.CodeInvalidSetting,
		`{"quota_bytes":18446744073709551616}`: api.CodeInvalidSetting,
		`{"max_key_bytes":0}`:                  api.CodeInvalidSetting,
		`{"max_value_bytes":33554433}`:         api.CodeInvalidSetting,
		`{"quota_bytes":5,"max_operations":0}`: api.CodeInvalidSetting,
	} {
		w := call(h, "PATCH", "/settings", body)
		wantProblem(t, w.Code, w.Header(), w.Body.String(), 400, code)
	}
	if after := call(h, "GET", "/settings", "").Body.String(); after != before {
		t.Errorf("the settings were %s, and are %s", before, after)
	}
}

func (f *fakeNode) EncryptionChanges() map[string]uint64 {
	changes := map[string]uint64{}
	for _, m := range f.state.Members() {
		changes[m.GetId()] = m.GetEncryptionChange()
	}
	return changes
}

// changeable is the encryption of a node that may change, unless there is a reason.
type changeable struct{ why error }

func (c changeable) Changeable() error   { return c.why }
func (c changeable) Required() bool      { return false }
func (c changeable) Authorities() string { return "authorities" }

func TestEncryptionReachesItsGoal(t *testing.T) {
	n := newStateNode()
	h := newHandler(n, testOptions{Encryption: changeable{}})
	defer h.stop()
	for _, c := range []*commandpb.Command{
		command.SetMember(&commandpb.Member{Id: "n1", Incarnation: 1, CommandVersion: 3}), command.SetMember(&commandpb.Member{Id: "n2", Incarnation: 2, CommandVersion: 3}),
		command.EncryptionStep(commandpb.Encryption_ENCRYPTION_ACCEPTED, ""),
		command.SetMember(&commandpb.Member{Id: "n2", Incarnation: 2, CommandVersion: 3, EncryptionChange: 1}),
	} {
		if r, err := n.Propose(t.Context(), c); err != nil || r.Err != nil {
			t.Fatal(err, r.Err)
		}
	}
	want := api.Encryption{
		Step: "accept", Goal: "require", Authorities: "authorities",
		Members: []api.EncryptedMember{{ID: "n1"}, {ID: "n2", Done: true}},
	}
	for _, w := range []interface{ Result() *http.Response }{call(h, "PUT", "/encryption", `{"goal":"require"}`), call(h, "GET", "/encryption", "")} {
		var got api.Encryption
		if err := json.NewDecoder(w.Result().Body).Decode(&got); err != nil || got.Step != want.Step || got.Goal != want.Goal ||
			got.Authorities != want.Authorities || !slices.Equal(got.Members, want.Members) {
			t.Errorf("got %+v, %v, want %+v", got, err, want)
		}
	}
}

func TestMembersAreAskedInBothDirections(t *testing.T) {
	const off, accept, require = commandpb.Encryption(0), commandpb.Encryption_ENCRYPTION_ACCEPTED, commandpb.Encryption_ENCRYPTION_REQUIRED
	for _, c := range []struct {
		step, goal commandpb.Encryption
		want       bool
	}{{off, require, true}, {require, accept, true}, {require, off, true}, {require, require, false}, {accept, off, false}} {
		if got := needsAllMembers(c.step, c.goal); got != c.want {
			t.Errorf("from %v to %v: got %t, want %t", c.step, c.goal, got, c.want)
		}
	}
}

func TestEncryptionRefusals(t *testing.T) {
	for _, test := range []struct {
		encryption Encryption
		body       string
		status     int
		code, says string
	}{
		{changeable{}, `{"goal":"tls"}`, 400, api.CodeInvalidStep, `off, accept, send or require, not \"tls\"`},
		{changeable{}, `{}`, 400, api.CodeInvalidStep, "the goal must be"},
		{changeable{}, `{"step":"send"}`, 400, api.CodeUnknownField, `{\"goal\":\"require\"}`},
		{changeable{errors.New("the transport cannot")}, `{"goal":"send"}`, 409, api.CodeNotChangeable, "the transport cannot; nothing was changed"},
		{nil, `{"goal":"send"}`, 409, api.CodeNotChangeable, "set when its nodes started"},
	} {
		n := newStateNode()
		h := newHandler(n, testOptions{Encryption: test.encryption})
		w := call(h, "PUT", "/encryption", test.body)
		if w.Code != test.status || !strings.Contains(w.Body.String(), test.code) || !strings.Contains(w.Body.String(), test.says) {
			t.Errorf("%s got %d %s, want %d %s with %q", test.body, w.Code, w.Body, test.status, test.code, test.says)
		}
		if n.proposed() > 0 {
			t.Errorf("%s: something was proposed", test.body)
		}
		h.stop()
	}
}
