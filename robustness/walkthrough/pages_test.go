//go:build linux && long

package walkthrough

import "testing"

// The pages assume that the program was installed as in the README, and most that its first node runs.
const node0 = "keyval -id node0 ~/node0"

func TestAPI(t *testing.T) { walk(t, "docs/api.md", install, node0) }

func TestAPIRules(t *testing.T) { walk(t, "docs/reference/api.md", install, node0) }

func TestCommandLine(t *testing.T) { walk(t, "docs/cli.md", install, node0) }

func TestConfigFiles(t *testing.T) { walk(t, "docs/config-files.md", install, node0) }

func TestHistory(t *testing.T) { walk(t, "docs/history.md", install, node0) }

func TestArchive(t *testing.T) { walk(t, "docs/archive.md", install, node0) }

func TestLogStores(t *testing.T) { walk(t, "docs/log-stores.md", install) }

func TestAlerts(t *testing.T) { walk(t, "docs/alerts.md", install, node0) }

func TestCLUSTERING(t *testing.T) { walk(t, "CLUSTERING.md", install) }
