//go:build long

package clients

import (
	"bufio"
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/robustness/internal/harness"
)

// object is a JSON object.
type object = map[string]any

// A member is asked in JSON.
type member struct{ *harness.Member }

// post sends a request to a path below /v3, as Patroni and APISIX do, and returns the status and the
// response.
func (m member) post(t *testing.T, path string, body object) (int, object) {
	t.Helper()
	text, err := json.Marshal(body)
	if err != nil {
		t.Fatal(err)
	}
	r, err := http.Post("http://"+m.HTTP+"/v3"+path, "application/json", bytes.NewReader(text))
	if err != nil {
		t.Fatal(err)
	}
	defer r.Body.Close() //nolint:errcheck // read-only
	var answer object
	if err := json.NewDecoder(r.Body).Decode(&answer); err != nil {
		t.Fatalf("%s: %v", path, err)
	}
	return r.StatusCode, answer
}

// want is like post, but requires success. It retries a request that was not carried out because the
// cluster had no leader or was overloaded.
func (m member) want(t *testing.T, path string, body object) (answer object) {
	t.Helper()
	harness.Await(t, path, func() error {
		var status int
		if status, answer = m.post(t, path, body); status == http.StatusOK {
			return nil
		}
		err := fmt.Errorf("got %d, %v, want 200", status, answer)
		if answer["message"] == "etcdserver: no leader" || answer["message"] == "etcdserver: too many requests" {
			return err
		}
		return harness.Final(err)
	})
	return answer
}

// TestPatroni replays the requests that Patroni sends when leadership passes from one PostgreSQL server
// to another.
func TestPatroni(t *testing.T) {
	t.Parallel()
	c := start(t, 3)
	n := member{c.nodes[0]}
	r, err := http.Get("http://" + n.HTTP + "/version")
	if err != nil {
		t.Fatal(err)
	}
	text, err := io.ReadAll(r.Body)
	if _ = r.Body.Close(); err != nil || !strings.Contains(string(text), `"etcdcluster":"3.`) {
		t.Errorf("the version is %s, %v", text, err)
	}
	if members := n.want(t, "/cluster/member/list", object{})["members"].([]any); len(members) != 3 || members[0].(object)["clientURLs"] == nil {
		t.Errorf("the members are %v", members)
	}

	const leader = "L3NlcnZpY2UvcGcvbGVhZGVy" // /service/pg/leader
	leases := make([]any, 2)
	for i := range leases {
		leases[i] = n.want(t, "/lease/grant", object{"TTL": 600})["ID"]
	}
	lead := func(lease any) any {
		put := object{"request_put": object{"key": leader, "value": "cGcx", "lease": lease}}
		return n.want(t, "/kv/txn", object{
			"compare": []any{object{"target": "CREATE", "create_revision": "0", "key": leader}},
			"success": []any{put},
		})["succeeded"]
	}
	if first, second := lead(leases[0]), lead(leases[1]); first != true || second != nil {
		t.Errorf("the first leads: %v; the second, too: %v", first, second)
	}
	// The leader confirms that it owns its key, or takes the key if it is free.
	put := []any{object{"request_put": object{"key": leader, "value": "cGcx", "lease": leases[0]}}}
	kept := n.want(t, "/kv/txn", object{
		"compare": []any{object{"target": "LEASE", "lease": leases[1], "key": leader}},
		"success": put,
		"failure": []any{object{"request_txn": object{
			"compare": []any{object{"target": "VALUE", "value": "cGcx", "key": leader}}, "success": put,
		}}},
	})
	if nested := kept["responses"].([]any)[0].(object)["response_txn"].(object); kept["succeeded"] != nil || nested["succeeded"] != true {
		t.Errorf("the nested transaction: %v", kept)
	}
	if ttl := n.want(t, "/lease/keepalive", object{"ID": leases[0]})["result"].(object)["TTL"]; ttl != "600" {
		t.Errorf("the lease has %v again", ttl)
	}
	n.want(t, "/lease/revoke", object{"ID": leases[0]})
	if lead(leases[1]) != true {
		t.Error("the second does not lead after the first")
	}
	status, refused := n.post(t, "/kv/put", object{"key": leader, "lease": leases[0]})
	if status != http.StatusNotFound || refused["message"] != "etcdserver: requested lease not found" || refused["code"] != 5.0 {
		t.Errorf("with a lease that is gone: %d, %v", status, refused)
	}
}

// TestAPISIX replays how that gateway watches its configuration. Its Lua client treats each HTTP chunk
// as one message.
func TestAPISIX(t *testing.T) {
	t.Parallel()
	n := member{start(t, 1).nodes[0]}
	const routes, end, route = "L3JvdXRlcy8=", "L3JvdXRlczA=", "L3JvdXRlcy8x" // /routes/, /routes0, /routes/1
	all := n.want(t, "/kv/range", object{"key": routes, "range_end": end})
	revision, err := strconv.Atoi(all["header"].(object)["revision"].(string))
	if err != nil || all["kvs"] != nil {
		t.Fatal(all, err)
	}
	conn, err := net.Dial("tcp", n.HTTP)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(patience))
	body := fmt.Sprintf(`{"create_request":{"key":%q,"range_end":%q,"start_revision":%d,"prev_kv":true}}`, routes, end, revision+1)
	if _, err := fmt.Fprintf(conn, "POST /v3/watch HTTP/1.1\r\nHost: %s\r\nContent-Length: %d\r\n\r\n%s", n.HTTP, len(body), body); err != nil {
		t.Fatal(err)
	}
	from := bufio.NewReader(conn)
	for line := ""; line != "\r\n"; {
		if line, err = from.ReadString('\n'); err != nil {
			t.Fatal(err)
		}
	}
	next := func() object {
		t.Helper()
		size, err := from.ReadString('\n')
		if err != nil {
			t.Fatal(err)
		}
		length, err := strconv.ParseInt(strings.TrimSpace(size), 16, 64)
		if err != nil {
			t.Fatal(err)
		}
		chunk := make([]byte, length+2) // and a line break
		if _, err := io.ReadFull(from, chunk); err != nil {
			t.Fatal(err)
		}
		var message object
		if err := json.Unmarshal(chunk, &message); err != nil {
			t.Fatalf("a chunk of %d bytes is no message: %v", length, err)
		}
		return message["result"].(object)
	}
	if created := next(); created["created"] != true {
		t.Errorf("at first there is %v", created)
	}
	large := strings.Repeat("abcd", 100_000)
	n.want(t, "/kv/put", object{"key": route, "value": large})
	n.want(t, "/kv/deleterange", object{"key": route})
	if kv := next()["events"].([]any)[0].(object)["kv"].(object); kv["key"] != route || kv["value"] != large {
		t.Errorf("the new route is %v", kv["key"])
	}
	if gone := next()["events"].([]any)[0].(object); gone["type"] != "DELETE" || gone["prev_kv"].(object)["value"] != large {
		t.Errorf("it goes with %v", gone["type"])
	}
}
