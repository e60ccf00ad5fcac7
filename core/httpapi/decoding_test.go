package httpapi

import (
	"context"
	"fmt"
	"net/http"
	"runtime"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/forkbikash/keyval/client/api"
)

func TestLimitsApplyBeforeDecoding(t *testing.T) {
	h := newHandler(newStateNode(), testOptions{})
	defer h.stop()
	list := func(element string) string {
		return "[" + strings.Repeat(element+",", 2<<20/(len(element)+1)) + element + "]"
	}
	for _, test := range []struct{ path, body, code string }{
		{"/txn", `{"compare":` + list("{}") + `}`, api.CodeTooManyOperations},
		{"/txn", `{"success":[{"op":"txn","txn":{"failure":` + list(`{"op":"get","key":"a"}`) + `}}]}`, api.CodeTooManyOperations},
		{"/users", `{"name":"anna","roles":` + list(`""`) + `}`, api.CodeInvalidType},
		{"/join", `{"id":"a","peer_urls":` + list(`""`) + `}`, api.CodeInvalidType},
	} {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		w := send(h, http.MethodPost, test.path, "", test.body)
		runtime.ReadMemStats(&after)
		if got := after.TotalAlloc - before.TotalAlloc; !strings.Contains(w.Body.String(), test.code) || got > 4*uint64(len(test.body)) {
			t.Errorf("%s %.30s: got %.200s after allocating %d MiB, want %s at once", test.path, test.body, w.Body, got>>20, test.code)
		}
	}
}

func TestSmallKeysCountTowardMemoryLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHandler(newStateNode(), testOptions{})
		defer h.stop()
		var keys, gets []string
		for i := range 5000 {
			keys, gets = append(keys, fmt.Sprintf(`"%d":""`, i)), append(gets, `{"op":"get","key":"a"}`)
		}
		bodies := map[string]string{"/key": "{" + strings.Join(keys, ",") + "}", "/txn": `{"success":[` + strings.Join(gets[:128], ",") + `]}`}
		for path, body := range bodies {
			busy, release := context.WithCancel(t.Context())
			h.memory.Reserve(busy, int(h.memory.Limit)-2*len(body))
			if w := send(h, http.MethodPost, path, "", body); w.Code != http.StatusServiceUnavailable {
				t.Errorf("%s with room only for the text: got %d, want 503", path, w.Code)
			}
			release()
			if w := send(h, http.MethodPost, path, "", body); w.Code != http.StatusOK {
				t.Errorf("%s: got %d %s, want 200", path, w.Code, w.Body)
			}
		}
	})
}

func TestLargeTransactionsAreDecodedInTurn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHandler(newStateNode(), testOptions{})
		defer h.stop()
		put := func(size int) int {
			return send(h, http.MethodPost, "/txn", "", `{"success":[{"op":"put","key":"a","value":"`+strings.Repeat("x", size)+`"}]}`).Code
		}
		end := h.memory.beginDecoding(make([]byte, h.memory.Limit/decodingShare))
		large := make(chan int, 1)
		go func() { large <- put(largeBody) }()
		if synctest.Wait(); len(large) > 0 || put(1) != http.StatusOK {
			t.Error("while another is decoded, want a large transaction to wait, and a small one to succeed")
		}
		if end(); <-large != http.StatusOK {
			t.Error("the large transaction failed")
		}
	})
}
