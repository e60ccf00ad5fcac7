package ports

import (
	"bufio"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"testing"

	"github.com/forkbikash/keyval/apps/keyval/internal/security/authority"
	"github.com/forkbikash/keyval/apps/keyval/lab/fleet"
	pb "github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/httpapi"
)

func TestListenAcceptsOnAllAddresses(t *testing.T) {
	addrs, err := fleet.FreeAddrs(2) // not reused by others after Close
	if err != nil {
		t.Fatal(err)
	}
	l, err := Listen(t.Context(), addrs...)
	if err != nil {
		t.Fatal(err)
	}
	both := l.(*multiListener).all
	for _, one := range both {
		there, err := net.Dial("tcp", one.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		here, err := l.Accept()
		if err != nil {
			t.Fatal(err)
		}
		if here.RemoteAddr().String() != there.LocalAddr().String() {
			t.Errorf("accepted %s, want %s", here.RemoteAddr(), there.LocalAddr())
		}
		here.Close()
		there.Close()
	}

	waits, err := net.Dial("tcp", both[1].Addr().String()) // never accepted
	if err != nil {
		t.Fatal(err)
	}
	defer waits.Close()
	if err := l.Close(); err != nil {
		t.Error(err)
	}
	if _, err := waits.Read(make([]byte, 1)); err == nil {
		t.Error("an unaccepted connection is still open after Close")
	}
	if _, err := l.Accept(); !errors.Is(err, net.ErrClosed) {
		t.Errorf("Accept after Close: got %v", err)
	}
	if err := l.Close(); !errors.Is(err, net.ErrClosed) {
		t.Errorf("Close again: got %v", err)
	}
	if c, err := net.Dial("tcp", both[0].Addr().String()); err == nil {
		_, err = io.WriteString(c, "x")
		t.Errorf("still listening: %v", err)
	}
}

func TestListenErrorNamesAddress(t *testing.T) {
	taken, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer taken.Close()
	_, err = Listen(t.Context(), "127.0.0.1:0", taken.Addr().String())
	if failed := (*ListenError)(nil); !errors.As(err, &failed) || failed.Addr != taken.Addr().String() || !strings.Contains(err.Error(), "in use") {
		t.Errorf("got %v, want one about %s", err, taken.Addr())
	}
}

// At each step the port accepts the right connections. A silent client blocks no others.
func TestListenerFollowsStep(t *testing.T) {
	conf, err := authority.InterimTLS()
	if err != nil {
		t.Fatal(err)
	}
	ca := &clusterCA{interim: conf}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	d := newModeListener(l, "node0", ca.httpPort)
	web := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		how := "plain"
		if r.TLS != nil {
			how = "TLS"
		}
		_, _ = io.WriteString(w, how)
	})}
	var serving sync.WaitGroup
	for _, l := range []net.Listener{d, d.sorted} {
		serving.Go(func() {
			if err := web.Serve(l); !errors.Is(err, http.ErrServerClosed) {
				t.Error(err)
			}
		})
	}
	defer serving.Wait()
	defer web.Close() //nolint:errcheck // the test is over
	ask := func(scheme string) string {
		client := &http.Client{Transport: &http.Transport{
			DisableKeepAlives: true,
			TLSClientConfig:   &tls.Config{InsecureSkipVerify: true}, // the certificate does not matter here
		}}
		resp, err := client.Get(scheme + "://" + l.Addr().String())
		if err != nil {
			return "refused"
		}
		defer resp.Body.Close() //nolint:errcheck // it was only read
		body, err := io.ReadAll(resp.Body)
		if err != nil || resp.StatusCode != http.StatusOK {
			return resp.Status
		}
		return string(body)
	}
	for _, test := range []struct {
		step      pb.Encryption
		http, tls string
	}{
		{plain, "plain", "refused"},
		{accepted, "plain", "TLS"},
		{sent, "plain", "TLS"},
		{required, "400 Bad Request", "TLS"},
	} {
		ca.current.Store(int32(test.step))
		silent, err := net.Dial("tcp", l.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		if got := ask("http"); got != test.http {
			t.Errorf("at %s, plain HTTP got %q, want %q", httpapi.EncryptionSteps[test.step], got, test.http)
		}
		if got := ask("https"); got != test.tls {
			t.Errorf("at %s, HTTPS got %q, want %q", httpapi.EncryptionSteps[test.step], got, test.tls)
		}
		_ = silent.Close()
	}
}

// The listener forgets closed connections, and closePlain closes the others.
func TestClosePlainClosesOpenConnections(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	d := newModeListener(l, "node0", plaintext{}.httpPort)
	var all [2]net.Conn
	for i := range all {
		if all[i], err = net.Dial("tcp", l.Addr().String()); err != nil {
			t.Fatal(err)
		}
		defer all[i].Close()
		served, err := d.Accept()
		if err != nil {
			t.Fatal(err)
		}
		if i == 0 {
			if err := served.Close(); err != nil {
				t.Fatal(err)
			}
			if len(d.plain) != 0 {
				t.Error("a connection that was closed is remembered")
			}
		}
	}
	d.closePlain()
	if n, err := all[1].Read(make([]byte, 1)); n != 0 || err == nil {
		t.Errorf("a closed connection read %d bytes, %v", n, err)
	}
}

func TestPlainHTTPErrorSuggestsLogin(t *testing.T) {
	for header, want := range map[string]string{
		"Host: node0:11000\r\n": "keyval login https://node0:11000,",
		"host:[::1]:11000\r\n":  "keyval login https://[::1]:11000,",
		"Host: $(reboot)\r\n":   "keyval login URL,",
		"":                      "keyval login https://pipe,", // the local address
	} {
		client, server := net.Pipe()
		go func() {
			_, _ = (&sniffConn{Conn: server}).Read(make([]byte, 512))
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
