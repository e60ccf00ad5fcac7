package server

import (
	"errors"
	"fmt"
	"strings"

	"github.com/forkbikash/keyval/apps/keyval/address"
	"github.com/forkbikash/keyval/apps/keyval/cmdline"
	"github.com/forkbikash/keyval/client/api/pinned"
)

// JoinTokenVariable has what -join-token-file has in a file. It is no flag: others can read those.
const JoinTokenVariable = "KEYVAL_JOIN_TOKEN"

// maxTokenFile bounds a file with a token, in bytes.
const maxTokenFile = 64 << 10

func (f *Flags) securedSettings() []*cmdline.Setting {
	return []*cmdline.Setting{
		{
			Name: "secure",
			Usage: "found a cluster that makes its own certificates, encrypts everything and demands a login, or make one of the node in DIR; " +
				"a directory remembers it",
			Parse: cmdline.Bool(&f.cfg.Secure),
		},
		{
			Name: "join-token-file", Arg: "FILE",
			Usage: "what a node joins such a cluster with: keyval token join writes it, or keyval token new, beforehand, for nodes that start together; " +
				JoinTokenVariable + " may have it instead",
			Parse: f.tokenFile,
		},
		{
			Name: "cert-hosts", Arg: "HOST,...",
			Usage: "more names that clients reach the node by, such as a load balancer's, for the certificate that it has in such a cluster",
			Parse: hostList(&f.cfg.CertHosts),
		},
	}
}

func hostList(to *[]string) func(string) error {
	return func(s string) error {
		var hosts []string
		for host := range strings.SplitSeq(s, ",") {
			if err := address.CheckHost(host); err != nil {
				return err
			}
			hosts = append(hosts, host)
		}
		*to = hosts
		return nil
	}
}

func (f *Flags) tokenFile(name string) error {
	text, err := cmdline.ReadFile(name, maxTokenFile)
	if err != nil {
		return err
	}
	f.cfg.JoinToken, err = joinToken(string(text))
	return err
}

func joinToken(text string) (pinned.Token, error) {
	t, err := pinned.Parse(text)
	if err == nil && t.Authority == "" {
		err = errors.New("it has no fingerprint of a cluster's authority: give all that keyval token join wrote")
	}
	if err != nil {
		return pinned.Token{}, fmt.Errorf("no token for a node that joins: %w", err)
	}
	return t, nil
}

// readJoinToken takes the token from the environment, unless there is a file. No error repeats it.
func (f *Flags) readJoinToken(getenv func(string) string) error {
	text := getenv(JoinTokenVariable)
	if text == "" || f.cfg.JoinToken.Secret != "" {
		return nil
	}
	t, err := joinToken(text)
	if err != nil {
		return cmdline.Usagef("%s: %w", JoinTokenVariable, err)
	}
	f.cfg.JoinToken = t
	return nil
}
