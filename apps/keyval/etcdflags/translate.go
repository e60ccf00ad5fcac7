package etcdflags

import "regexp"

// names of etcd's flags by those of keyval that stand in its errors.
var etcdNames = map[string]string{
	"id": "--name", "join": "--initial-cluster", "bootstrap-expect": "--initial-cluster",
	"haddr": "--listen-client-urls", "haddr-adv": "--advertise-client-urls",
	"raddr": "--listen-peer-urls", "raddr-adv": "--initial-advertise-peer-urls",
	"raft-ca": "--peer-trusted-ca-file", "raft-cert": "--peer-cert-file", "raft-key": "--peer-key-file",
	"http-ca": "--trusted-ca-file", "http-cert": "--cert-file", "http-key": "--key-file",
	"metrics-addr": "--listen-metrics-urls", "pprof": "--enable-pprof", "allowed-hosts": "--host-whitelist",
	"raft-verify": "keyval -raft-verify", "plain": "keyval -plain etcd",
}

// ownFlag finds them, and what a sentence has as a command of keyval, which stays.
var ownFlag = regexp.MustCompile(`(^|[\s(]|keyval )-([a-z]+(?:-[a-z]+)*)`)

// Translate has an error name the flags that the user knows.
func Translate(err error) error {
	if err == nil {
		return nil
	}
	text := ownFlag.ReplaceAllStringFunc(err.Error(), func(found string) string {
		parts := ownFlag.FindStringSubmatch(found)
		if name := etcdNames[parts[2]]; name != "" && parts[1] != "keyval " {
			return parts[1] + name
		}
		return found
	})
	return &translation{text, err}
}

type translation struct {
	text string
	err  error
}

func (t *translation) Error() string { return t.text }

func (t *translation) Unwrap() error { return t.err }
