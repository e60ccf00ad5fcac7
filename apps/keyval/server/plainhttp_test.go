package server

import (
	"bufio"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
)

func TestPlainHTTPNamesLogin(t *testing.T) {
	for header, want := range map[string]string{
		"Host: node0:11000\r\n": "keyval login https://node0:11000,",
		"host:[::1]:11000\r\n":  "keyval login https://[::1]:11000,",
		"Host: $(reboot)\r\n":   "keyval login URL,",
		"":                      "keyval login https://pipe,", // the local address
	} {
		client, server := net.Pipe()
		go func() {
			_, _ = (&beginning{Conn: server}).Read(make([]byte, 512))
			_ = server.Close()
		}()
		if _, err := io.WriteString(client, "GET /key/a HTTP/1.1\r\n"+header+"\r\n"); err != nil {
			t.Fatal(err)
		}
		resp, err := http.ReadResponse(bufio.NewReader(client), nil)
		if err != nil {
			t.Fatal(err)
		}
		body, err := io.ReadAll(resp.Body)
		_ = resp.Body.Close()
		if err != nil || !strings.Contains(string(body), want) {
			t.Errorf("with %q: got %s, %v, want %q", header, body, err, want)
		}
	}
}
