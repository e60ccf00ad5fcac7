package tlsprobe

import (
	"cmp"
	"crypto/tls"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/forkbikash/keyval/rafttransport"
)

// A Probe checks one transport, which must not be open.
type Probe struct {
	Open rafttransport.Opener

	// Config is that of the node. The probe's certificate gets the names of the one in its TLS.
	Config rafttransport.Config

	// Hosts are more names and addresses for the certificate.
	Hosts []string

	shortPatience time.Duration // replaces the constant in tests
}

// Result describes a transport that encrypts.
type Result struct {
	// Mutual means that the receiver asked the sender for the certificate that it was given.
	Mutual bool
}

// The findings. Each completes a sentence about the transport.
var (
	errNoHandshake  = errors.New("it made no TLS handshake with the given certificate")
	errReadable     = errors.New("it sends Raft's messages in plain text")
	errAcceptsPlain = errors.New("it accepts requests in plain text")
	errDialsPlain   = errors.New("it sends requests in plain text to a peer without TLS")
)

const (
	// patience bounds a trial whose requests should be answered. It allows for an overloaded machine.
	patience = 20 * time.Second

	// shortPatience bounds a trial that a correct transport may leave unanswered.
	shortPatience = 2 * time.Second
)

// Check returns an error unless the transport encrypts when it is opened with Config.TLS.
func (p Probe) Check() (Result, error) { return p.check(false) }

// CheckSwitch returns an error unless a [rafttransport.Switchable] that has been used in plain text
// encrypts after it is switched to TLS.
func (p Probe) CheckSwitch() (Result, error) { return p.check(true) }

func (p Probe) check(switched bool) (Result, error) {
	dir, err := os.MkdirTemp("", "keyval-")
	if err == nil { // otherwise the layouts that need it are left out
		defer os.RemoveAll(dir) //nolint:errcheck // it is the system's temporary directory
	}
	var reason error
	all := layouts(p.Config, dir)
	for _, l := range all {
		t := trial{Probe: p, layout: l, switched: switched, patience: patience}
		seen, err := t.run()
		if seen.serverSigned && (seen.delivered || seen.clientSigned) {
			return Result{Mutual: seen.clientSigned}, t.refute()
		}
		if seen.delivered {
			// It may encrypt with certificates of its own, which say nothing about members.
			t.relayed = true
			if seen, _ := t.run(); seen.delivered && seen.tlsRecords && !seen.readable {
				return Result{}, nil
			}
			return Result{}, errNoHandshake
		}
		if reason == nil && !errors.Is(err, errUnsuitable) {
			reason = err
		}
	}
	// A transport that hands its key to another library cannot use a watched one. With an ordinary
	// key, the evidence is that it works only if both instances have TLS.
	if t := (trial{Probe: p, layout: all[0], switched: switched, patience: patience, exportable: true}); !t.layout.single {
		if seen, _ := t.run(); seen.delivered {
			return Result{Mutual: t.refusesStrangers()}, t.refute()
		}
	}
	return Result{}, fmt.Errorf("%w, and a request to itself failed (%v)", errNoHandshake, cmp.Or(reason, errUnsuitable))
}

func (t trial) refusesStrangers() bool {
	t.strangerSender, t.patience = true, cmp.Or(t.shortPatience, shortPatience)
	seen, _ := t.run() // a correct transport fails
	return !seen.delivered
}

// refute looks for plain text in a transport that seems to use TLS. The errors of these trials do
// not matter: a correct transport fails most of them.
func (t trial) refute() error {
	relayed := t
	relayed.relayed = true
	t.patience = cmp.Or(t.shortPatience, shortPatience)
	plainSender, plainReceiver := t, t
	plainSender.plainSender, plainReceiver.plainReceiver = true, true
	if seen, _ := relayed.run(); seen.readable {
		return errReadable
	}
	if t.layout.single {
		return nil
	}
	if seen, _ := plainSender.run(); seen.delivered && !seen.serverSigned {
		return errAcceptsPlain
	}
	if seen, _ := plainReceiver.run(); seen.delivered {
		return errDialsPlain
	}
	return nil
}

// steps returns the encryptions that a node passes through while its cluster is secured.
func steps(conf *tls.Config) []rafttransport.Encryption {
	return []rafttransport.Encryption{
		{TLS: conf, AcceptPlain: true, DialPlain: true},
		{TLS: conf, AcceptPlain: true},
		{TLS: conf},
	}
}
