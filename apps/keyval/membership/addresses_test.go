package membership

import (
	"io"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/forkbikash/keyval/client/api"
)

// movedNetwork drops the packets to hosts whose name begins with "old".
type movedNetwork struct{}

func (movedNetwork) RoundTrip(r *http.Request) (*http.Response, error) {
	if strings.HasPrefix(r.URL.Host, "old") {
		<-r.Context().Done()
		return nil, r.Context().Err()
	}
	body := io.NopCloser(strings.NewReader(`{"cluster_id":"cluster","node":{"id":"b"}}`))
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
