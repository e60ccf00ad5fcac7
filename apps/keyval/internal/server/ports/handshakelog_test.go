package ports

import (
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestHandshakeErrorsAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var out strings.Builder
		log := slog.NewLogLogger(&handshakeLog{Handler: slog.NewTextHandler(&out, nil)}, slog.LevelWarn)
		expect := func(format string, want int) {
			t.Helper()
			out.Reset()
			for i := range 100 {
				log.Printf(format, i)
			}
			if got := strings.Count(out.String(), "\n"); got != want {
				t.Errorf("%s: got %d lines, want %d", format, got, want)
			}
		}
		const retries = "http: TLS handshake error from 192.0.2.1:%d: remote error: tls: bad certificate"
		expect(retries, 1)
		expect("http: TLS handshake error from 192.0.2.1:%d: EOF", 0)
		expect("http: TLS handshake error from [2001:db8::1]:%d: remote error: tls: bad certificate", 1)
		expect("http: TLS handshake error from 198.51.100.%d:1: remote error: tls: bad certificate", maxHandshakeErrors-2)
		expect("http: another error %d", 100)
		time.Sleep(handshakeWindow)
		expect(retries, 1)
	})
}
