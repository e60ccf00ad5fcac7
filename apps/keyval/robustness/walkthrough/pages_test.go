//go:build linux && long

package walkthrough

import "testing"

// The pages assume that the program was installed as in the README, and most that its first node runs.
const node0 = "keyval -id node0 ~/node0"

func TestAPI(t *testing.T) { walk(t, "docs/api.md", install, node0) }

func TestCommandLine(t *testing.T) {
	t.Parallel()
	s := newSession(t)
	s.do("", install)
	s.do("", node0)

	// The page's last sections assume a cluster and users like those of docs/secure.md.
	const secured = "192.168.0.31"
	s.do(secured, "keyval -secure -id node1 -haddr 192.168.0.31:11000 -raddr 192.168.0.31:12000 ~/node")
	s.do(secured, "export KEYVAL_ENDPOINTS=https://192.168.0.31:11000")
	s.do(secured, "keyval login -token-file ~/node/security/root.token https://192.168.0.31:11000", "logged in to https://192.168.0.31:11000 as root")
	s.do(secured, "keyval role add shop-writer")
	s.do(secured, "keyval role grant-permission shop-writer readwrite -prefix shop/", "role shop-writer may readwrite shop/*")
	s.do(secured, "keyval user add anna -roles shop-writer <<< 'correct horse'")
	s.do(secured, "keyval user add deploy -roles shop-writer -no-password")
	s.do(secured, "keyval token add pipeline -user deploy -ttl 90d > ~/pipeline.token")

	s.follow("docs/cli.md", read(t, "docs/cli.md"))
}

func TestHistory(t *testing.T) { walk(t, "docs/history.md", install, node0) }

func TestLogStores(t *testing.T) { walk(t, "docs/log-stores.md", install) }

func TestTransports(t *testing.T) { walk(t, "docs/transports.md", install) }

func TestQuotas(t *testing.T) { walk(t, "docs/quotas.md", install, node0) }

func TestArchive(t *testing.T) { walk(t, "docs/archive.md", install, node0) }

func TestCLUSTERING(t *testing.T) { walk(t, "CLUSTERING.md", install) }
