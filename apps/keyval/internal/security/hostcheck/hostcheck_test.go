package hostcheck

import (
	"net/http"
	"strings"
	"testing"
)

func TestAllow(t *testing.T) {
	names := Names{"Node0", "db.example.com.", "*.svc.example"}
	for want, hosts := range map[bool][]string{
		true: {
			"10.0.0.1", "10.0.0.1:11000", "[::1]", "[::1]:11000", "localhost", "LOCALHOST.:1", "a.localhost:1",
			"node0", "NODE0:11000", "node0.:1", "db.example.com", "a.svc.example", "a.b.svc.example:1",
		},
		false: {
			"", "evil.example:11000", "localhost.evil.example", "notlocalhost", "10.0.0.1.evil.example", "node0.evil.example",
			"a.node0", "example.com", "svc.example", "evilsvc.example", "*",
		},
	} {
		for _, host := range hosts {
			if got := names.Allow(host); got != want {
				t.Errorf("Allow(%q) = %v, want %v", host, got, want)
			}
		}
	}
	if !(Names{"*"}).Allow("any.example") {
		t.Error("* does not allow every name")
	}
}

// The cases for Chromium 156, Firefox 153 and Node 20 have the headers that those send to a plain-HTTP name.
func TestFromBrowser(t *testing.T) {
	const (
		chromium = "User-Agent: Mozilla/5.0 (X11; Linux x86_64) AppleWebKit/537.36 (KHTML, like Gecko) Chrome/156.0.0.0 Safari/537.36"
		firefox  = "User-Agent: Mozilla/5.0 (X11; Linux x86_64; rv:153.0) Gecko/20100101 Firefox/153.0"
		encoding = "|Accept-Encoding: gzip, deflate"
		likeNode = "User-Agent: node|Accept: */*|Accept-Language: *" + encoding
		socket   = "|Origin: http://a|Upgrade: websocket"
	)
	for name, c := range map[string]struct {
		headers string
		want    bool
	}{
		"Chromium":                        {chromium + "|Accept-Language: en-US,en;q=0.9" + encoding, true},
		"Chromium without languages":      {chromium + encoding, true},
		"Firefox without languages":       {firefox + encoding, true},
		"Firefox's WebSocket":             {firefox + socket + "|Accept-Language: en" + encoding, true},
		"Firefox with emptied headers":    {"User-Agent: |Accept: |Accept-Language: " + encoding, true},
		"Firefox posing as Node":          {likeNode, true},
		"Firefox posing as a proxy":       {likeNode + "|X-Forwarded-For: 10.0.0.1|Forwarded: for=10.0.0.1", true},
		"Firefox posing as curl, a range": {"User-Agent: curl/8|Accept-Language: |Range: bytes=0-|Accept-Encoding: identity", true},
		"a write":                         {"User-Agent: curl/8|Origin: http://a", true},
		"behind a proxy that ends TLS":    {"Sec-Fetch-Site: same-origin|Sec-Fetch-Mode: cors", true},

		"no headers":           {"", false},
		"curl --compressed":    {"User-Agent: curl/8.5.0|Accept: */*|Accept-Encoding: deflate, gzip, br, zstd", false},
		"Go":                   {"User-Agent: Go-http-client/1.1|Accept-Encoding: gzip", false},
		"gRPC":                 {"User-Agent: grpc-go/1.71.0|Content-Type: application/grpc|Te: trailers", false},
		"Node's fetch":         {likeNode + "|Sec-Fetch-Mode: cors", false},
		"a language, and gzip": {"User-Agent: Deno/2.1.4|Accept-Language: *|Accept-Encoding: gzip, br", false},
		"Python's urllib":      {"User-Agent: Python-urllib/3.11|Accept-Encoding: identity", false},
		"PowerShell":           {"User-Agent: Mozilla/5.0 (Windows NT 10.0; Microsoft Windows 10.0.19045; en-US) PowerShell/7.4.0" + encoding, false},
		"a health checker":     {"User-Agent: Mozilla/5.0 (compatible; UptimeRobot/2.0)" + encoding, false},
		"a WebSocket library":  {"Sec-WebSocket-Version: 13" + socket, false},
	} {
		r := &http.Request{Header: http.Header{}}
		for line := range strings.SplitSeq(c.headers, "|") {
			if header, value, ok := strings.Cut(line, ": "); ok {
				r.Header.Set(header, value)
			}
		}
		if got := FromBrowser(r); got != c.want {
			t.Errorf("%s: got %v, want %v", name, got, c.want)
		}
	}
}
