package membership

import (
	"io"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/core/node"
)

// movedNetwork drops the packets to hosts whose name begins with "old".
type movedNetwork struct{}

func (movedNetwork) RoundTrip(r *http.Request) (*http.Response, error) {
	if strings.HasPrefix(r.URL.Host, "old") {
		<-r.Context().Done()
		return nil, r.Context().Err()
	}
	body := io.NopCloser(strings.NewReader(`{"cluster_id":"cluster","node_id":"b","node":{"id":"b"}}`))
	return &http.Response{StatusCode: http.StatusOK, Header: http.Header{api.HeaderNode: {"b"}}, Body: body}, nil
}

func TestOldAddressesDoNotDelayNewOnes(t *testing.T) {
	for name, do := range map[string]func(*testing.T, *Keeper){
		"announce": func(t *testing.T, k *Keeper) { k.ask(t.Context()) },
		"join": func(t *testing.T, k *Keeper) {
			if err := k.Client.JoinVia(t.Context(), k.Addrs, k.Node.Record()); err != nil {
				t.Error(err)
			}
		},
		"locate": func(t *testing.T, k *Keeper) {
			for range k.locate(t.Context()) {
				return
			}
			t.Error("no member was found")
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				k := &Keeper{Node: open(t), Client: quietClient(), Addrs: []string{"old1", "old2", "new"}}
				k.Client.HTTP = &http.Client{Transport: movedNetwork{}}
				began := time.Now()
				if do(t, k); time.Since(began) > 2*stagger {
					t.Errorf("it took %v of virtual time, want at most %v", time.Since(began), 2*stagger)
				}
			})
		})
	}
}

func TestOldAddressesDoNotDelayComparisons(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, c := &fakeCompared{got: map[string]map[uint64]uint64{}}, quietClient()
		for _, p := range []node.Peer{{ID: "a", HTTPAddr: "old1"}, {ID: "b", HTTPAddr: "new"}, {ID: "c", HTTPAddr: "old2"}} {
			f.members = append(f.members, node.Member{Peer: p})
		}
		c.HTTP = &http.Client{Transport: movedNetwork{}}
		go compareOnce(t.Context(), f, c)
		if synctest.Wait(); f.got["b"] == nil {
			t.Error("the comparison with b waits for the other members")
		}
	})
}
