package etcdflags

import "github.com/forkbikash/keyval/apps/keyval/internal/base/lazyregexp"

// etcdNames maps the keyval flags that appear in errors to etcd's flags.
var etcdNames = map[string]string{
	"id": "--name", "join": "--initial-cluster", "bootstrap-expect": "--initial-cluster",
	"haddr": "--listen-client-urls", "haddr-adv": "--advertise-client-urls",
	"raddr": "--listen-peer-urls", "raddr-adv": "--initial-advertise-peer-urls",
	"raft-ca": "--peer-trusted-ca-file", "raft-cert": "--peer-cert-file", "raft-key": "--peer-key-file",
	"http-ca": "--trusted-ca-file", "http-cert": "--cert-file", "http-key": "--key-file",
	"metrics-addr": "--listen-metrics-urls", "pprof": "--enable-pprof", "allowed-hosts": "--host-whitelist",
	"raft-verify": "keyval -raft-verify", "plain": "keyval -plain etcd",
}

// ownFlag matches a keyval flag. It also matches a quoted keyval command with all its flags, which must
// stay unchanged.
var ownFlag = lazyregexp.New(`keyval(?: [a-z]+){0,2}(?: -[a-z]\S*(?: [^\sa-z-]\S*)?)+|(^|[\s(])-([a-z]+(?:-[a-z]+)*)`)

// Translate rewrites an error to name etcd's flags instead of keyval's.
func Translate(err error) error {
	if err == nil {
		return nil
	}
	text := ownFlag().ReplaceAllStringFunc(err.Error(), func(found string) string {
		parts := ownFlag().FindStringSubmatch(found)
		if name := etcdNames[parts[2]]; name != "" {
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
