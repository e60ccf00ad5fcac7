package membership

import (
	"encoding/json"
	"errors"
	"net/http"
	"testing"

	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/core/command"
	"github.com/forkbikash/keyval/core/node"
)

const oldFormat, newFormat = command.OldestWritten - 1, command.OldestWritten

// statusOf answers every request with the status of a member, whose leader is "leader".
func statusOf(t *testing.T, id string, s api.Status) (addr string) {
	t.Helper()
	s.ClusterID, s.Node.ID, s.Leader = "cluster", id, &api.Node{ID: "leader"}
	body, err := json.Marshal(s)
	if err != nil {
		t.Fatal(err)
	}
	return peer(t, says(http.StatusOK, "application/json", id, string(body)))
}

func TestCheckFormat(t *testing.T) {
	for name, tt := range map[string]struct {
		status         api.Status
		fails, refused bool
	}{
		"a current cluster":     {status: api.Status{CommandVersion: newFormat, MinVersion: newFormat, CaughtUp: true}},
		"an old program":        {status: api.Status{CommandVersion: oldFormat, MinVersion: oldFormat}, fails: true, refused: true},
		"an old format":         {status: api.Status{CommandVersion: newFormat, MinVersion: oldFormat, CaughtUp: true}, fails: true},
		"a member that replays": {status: api.Status{CommandVersion: newFormat, MinVersion: 1}},
	} {
		err := quietClient().CheckFormat(t.Context(), statusOf(t, "b", tt.status))
		if (err != nil) != tt.fails || errors.As(err, new(*Refusal)) != tt.refused {
			t.Errorf("%s: got %v, want an error: %t, a refusal: %t", name, err, tt.fails, tt.refused)
		}
	}
}

func TestHaltsUnderOldLeader(t *testing.T) {
	for name, tt := range map[string]struct {
		id     string
		status api.Status
		halts  bool
	}{
		"an old leader":           {"leader", api.Status{CommandVersion: oldFormat, MinVersion: oldFormat}, true},
		"an old follower":         {"b", api.Status{CommandVersion: oldFormat, MinVersion: oldFormat}, false},
		"a current leader":        {"leader", api.Status{CommandVersion: newFormat, MinVersion: newFormat, CaughtUp: true}, false},
		"a cluster that is young": {"leader", api.Status{CommandVersion: newFormat, MinVersion: 1, CaughtUp: true}, false},
	} {
		addr := statusOf(t, tt.id, tt.status)
		for how, meet := range map[string]func(*Keeper){
			"follows": func(k *Keeper) { k.measure(t.Context(), node.Peer{ID: tt.id, HTTPAddr: addr}) },
			"finds": func(k *Keeper) {
				for range k.locate(t.Context()) { // only its effect matters
				}
			},
		} {
			k := &Keeper{Node: open(t), Client: quietClient(), Addrs: []string{addr}}
			if meet(k); (k.Node.Halted() != nil) != tt.halts {
				t.Errorf("the node %s %s: got %v, want a halt: %t", how, name, k.Node.Halted(), tt.halts)
			}
		}
	}
}
