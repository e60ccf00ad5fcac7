package etcdflags

import (
	"strings"
	"testing"
)

func TestOnlyMemberMayUseAnyPeerPort(t *testing.T) {
	const listen, advertise = "--listen-peer-urls http://127.0.0.1:0", " --initial-advertise-peer-urls http://127.0.0.1:0"
	for line, advertised := range map[string]string{
		listen:             "",
		listen + advertise: "",
		listen + advertise + " --initial-cluster default=http://127.0.0.1:0": "",
		listen + " --initial-advertise-peer-urls http://localhost:2380":      "localhost:2380",
		"--listen-peer-urls http://127.0.0.1:2390" + advertise:               "127.0.0.1:2390",
	} {
		_, c, err := start(strings.Fields(line)...)
		if advertised == "" {
			advertised = c.RaftAddr
		}
		if err != nil || strings.HasSuffix(c.RaftAddr, ":0") || c.RaftAdvertise != advertised {
			t.Errorf("%s: listens on %s and advertises %s, with the error %v", line, c.RaftAddr, c.RaftAdvertise, err)
		}
	}
	for _, line := range []string{
		"--name a " + listen + three, "--name a" + advertise + three, "--name a" + three + ",d=http://h4:0", "--listen-client-urls http://127.0.0.1:0",
	} {
		if _, _, err := start(strings.Fields(line)...); err == nil || !strings.Contains(err.Error(), "port 0") {
			t.Errorf("%s: got %v, want a refusal of port 0", line, err)
		}
	}
}
