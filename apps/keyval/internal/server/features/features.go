// Package features lists what a log store or a transport can offer beyond its contract, and what a node
// loses without it. keyval doctor reports from these tables, and a test keeps docs/custom-backends.md
// equal to them.
package features

import (
	"fmt"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/logstore"
	"github.com/forkbikash/keyval/rafttransport"
)

type feature struct {
	name   string
	cost   string // of lacking it
	remedy string
	in     func(backend any) bool // nil if the backend's type does not tell
}

func implements[T any](backend any) bool {
	_, ok := backend.(T)
	return ok
}

var damageReports = feature{
	"damage reports", "-auto-rejoin does not act when the store refuses to open damaged files",
	"wrap guard.ErrDamaged, from storage/guard, in the errors that prove damage", nil,
}

var ofLogStores = []feature{
	{
		"file checks", "the node keeps acknowledging writes after a file of the store is deleted",
		"implement logstore.FileChecker", implements[logstore.FileChecker],
	},
	{
		"scrubbing", "purged values may stay in the store's files",
		"implement logstore.Scrubber", implements[logstore.Scrubber],
	},
	damageReports,
}

var ofTransports = []feature{
	{
		"pre-vote", "a member that was cut off can depose a healthy leader",
		"implement raft.WithPreVote", implements[raft.WithPreVote],
	},
	{
		"fast failover", "a dead leader is replaced only after the heartbeat timeout",
		"implement rafttransport.PeerWatcher", implements[rafttransport.PeerWatcher],
	},
	{
		"standby connections", "an election can fail while DNS is down or a firewall refuses new connections",
		"implement rafttransport.Preconnector", implements[rafttransport.Preconnector],
	},
	{
		"switchable encryption", "keyval secure cannot secure a running cluster",
		"implement rafttransport.Switchable", implements[rafttransport.Switchable],
	},
	{
		"peer discovery", "nodes cannot find each other by their Raft addresses, as with etcd's flags",
		"implement rafttransport.Locator", implements[rafttransport.Locator],
	},
	{
		"tunnels", "nodes must reach each other's HTTP ports, even with etcd's flags",
		"implement rafttransport.Tunneler", implements[rafttransport.Tunneler],
	},
	{
		"pipelines", "the leader waits a round trip between requests to a follower",
		"return a raft.AppendPipeline from AppendEntriesPipeline", nil,
	},
	{
		"commit notices", "announcing a commit takes two messages instead of one",
		"implement rafttransport.Notifier in the pipeline", nil,
	},
}

// CheckLogStore returns a warning for each feature that s lacks. Pass the store without keyval's wrappers.
func CheckLogStore(name string, s logstore.Store, autoRejoin bool) []api.Warning {
	subject := "the log store " + name
	all := check(subject, s, ofLogStores)
	if f := damageReports; autoRejoin {
		all = append(all, f.warning(fmt.Sprintf("%s cannot be checked for %s: without them, %s", subject, f.name, f.cost)))
	}
	return all
}

// CheckTransport returns a warning for each feature that t lacks.
func CheckTransport(name string, t rafttransport.Transport) []api.Warning {
	return check("the transport "+name, t, ofTransports)
}

func check(subject string, backend any, features []feature) (all []api.Warning) {
	for _, f := range features {
		if f.in != nil && !f.in(backend) {
			all = append(all, f.warning(fmt.Sprintf("%s lacks %s: %s", subject, f.name, f.cost)))
		}
	}
	return all
}

func (f feature) warning(message string) api.Warning {
	return api.Warning{Code: api.WarningBackend, Message: message, Remedy: f.remedy}
}
