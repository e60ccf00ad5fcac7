package embedded

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/internal/security/certs"
	"github.com/forkbikash/keyval/client"
)

func TestFlagsAreRefused(t *testing.T) {
	t.Parallel()
	for text, flags := range map[string][]string{
		"did you mean -nonvoter?":    {"-nonvoters"},
		"followed by a space":        {"-max-format 12"},
		"needs an argument":          {"-max-format"},
		"index 1 is not a flag":      {"-auto-rejoin", "secret"},
		"help requested":             {"-h"},
		`-heartbeat-timeout "soon"`:  {"-heartbeat-timeout", "soon"},
		`-raft-ca ""`:                {"-raft-ca="},
		"set ID":                     {"-id=a"},
		"set Expect":                 {"-bootstrap-expect=1"},
		"set InMemory":               {"-inmem"},
		"set Logger":                 {"-log-level=debug"},
		"needs traces":               {"-trace-ratio=1"},
		"needs profiles":             {"-pprof"},
		"-metrics-addr needs":        {"-metrics-addr=127.0.0.1:1"},
		"-metrics-prefixes needs":    {"-metrics-prefixes"},
		"must be proxy":              {"-forward=reject"},
		`no log store "pebble"`:      {"-shadow-log-store=pebble"},
		"-nonvoter is for joining":   {"-nonvoter"},
		"shorter than -heartbeat-ti": {"--heartbeat-timeout=2s", "-election-timeout=1s"},
	} {
		_, err := Start(t.Context(), local(t, Config{Dir: t.TempDir(), Flags: flags}))
		if !errors.Is(err, ErrConfig) || !strings.Contains(err.Error(), text) || strings.Contains(err.Error(), "secret") {
			t.Errorf("%q: got %v, want ErrConfig with %q", flags, err, text)
		}
	}
	_, err := Start(t.Context(), local(t, Config{InMemory: true, JoinToken: "secret", Flags: []string{"-join-token-file=token"}}))
	if !errors.Is(err, ErrConfig) || !strings.Contains(err.Error(), "conflicts with JoinToken") {
		t.Errorf("with two tokens: got %v, want ErrConfig with the conflict", err)
	}
}

func TestFlagsApply(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	ca, err := certs.CreateAuthority(dir, time.Hour)
	must(t, err)
	issuer, err := certs.OpenAuthority(dir)
	must(t, err)
	cert, key := filepath.Join(dir, "node.crt"), filepath.Join(dir, "node.key")
	_, err = issuer.Issue(cert, key, time.Hour, "127.0.0.1")
	must(t, err)
	flags := []string{"-raft-ca", ca, "-raft-cert", cert, "-raft-key", key, "-http-cert", cert, "-http-key", key, "-forward=proxy"}

	first := start(t, Config{Dir: t.TempDir(), Flags: flags})
	second := start(t, Config{Dir: t.TempDir(), Join: []string{first.Addr()}, Flags: append(flags, "-nonvoter")})
	put(t, second, "1")
	if got := countVoters(t, second); got != 1 {
		t.Errorf("got %d voters, want 1", got)
	}
	pem, err := os.ReadFile(ca)
	must(t, err)
	remote, err := client.Login{Endpoints: []string{"https://" + second.Addr()}, CA: string(pem)}.New(client.Options{})
	must(t, err)
	defer remote.Close()
	_, err = remote.Get(t.Context(), "k")
	must(t, err)
}

func TestRefusesAFlagWithTwoValues(t *testing.T) {
	_, err := Start(t.Context(), local(t, Config{InMemory: true, Flags: []string{"-max-format=12", "-max-format=13"}}))
	if !errors.Is(err, ErrConfig) || !strings.Contains(err.Error(), "-max-format is given twice") {
		t.Errorf("got %v, want %v because of the repeated flag", err, ErrConfig)
	}
}
