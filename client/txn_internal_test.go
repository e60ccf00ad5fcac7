package client

import (
	"encoding/json"
	"testing"

	"github.com/forkbikash/keyval/client/api"
)

func TestMarshalTxnMatchesEncodingJSON(t *testing.T) {
	puts := []api.Operation{OpPut("<a>", []byte("\"&\u2028\n")), OpPut("b", []byte("\xff"))}
	for _, txn := range []api.TxnRequest{
		{},
		{Failure: puts},
		{Compare: []api.Compare{Missing("a")}, Success: puts, Failure: []api.Operation{{Op: api.OpTxn, Txn: &api.TxnRequest{Success: puts}}}},
		{Success: []api.Operation{{Op: "invalid"}}},
	} {
		want, wantErr := json.Marshal(txn)
		if got, err := marshalTxn(&txn); (err == nil) != (wantErr == nil) || err == nil && string(got) != string(want) {
			t.Errorf("got %s, %v, want %s, %v", got, err, want, wantErr)
		}
	}
}
