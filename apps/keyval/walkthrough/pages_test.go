//go:build linux && long

package walkthrough

import "testing"

func TestAPI(t *testing.T) { walk(t, "docs/api.md") }

func TestCommandLine(t *testing.T) { walk(t, "docs/cli.md") }

func TestHistory(t *testing.T) { walk(t, "docs/history.md") }

func TestQuotas(t *testing.T) { walk(t, "docs/quotas.md") }

func TestLogStores(t *testing.T) { walk(t, "docs/log-stores.md") }

func TestOperations(t *testing.T) { walk(t, "docs/operations.md") }

// The page assumes a running cluster.
func TestAlerts(t *testing.T) {
	walk(t, "docs/alerts.md",
		"go install ./apps/keyval", "keyval -id node0 ~/node0",
		"keyval -id node1 -haddr localhost:11001 -raddr localhost:12001 -join :11000 ~/node1",
		"keyval -id node2 -haddr localhost:11002 -raddr localhost:12002 -join :11000 ~/node2",
		"keyval put user1 batman")
}

// The page assumes that the program was installed as in the README.
func TestCLUSTERING(t *testing.T) { walk(t, "CLUSTERING.md", "go install ./apps/keyval") }
