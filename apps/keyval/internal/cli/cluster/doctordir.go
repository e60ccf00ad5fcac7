package cluster

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strings"

	"github.com/forkbikash/keyval/apps/keyval/internal/base/cmdline"
	"github.com/forkbikash/keyval/apps/keyval/internal/cli/session"
	"github.com/forkbikash/keyval/apps/keyval/internal/disk/datadir"
	"github.com/forkbikash/keyval/apps/keyval/internal/observe/doctor"
	"github.com/forkbikash/keyval/apps/keyval/internal/security/authority"
	"github.com/forkbikash/keyval/apps/keyval/internal/server/ports"
	"github.com/forkbikash/keyval/apps/keyval/internal/server/rejoin"
	"github.com/forkbikash/keyval/client"
)

// A dirCluster is what a data directory says about its node's cluster. The zero value means that it has
// none, like the directory of a future node.
type dirCluster struct {
	id        string
	endpoints []string // the node's own address first; none after an older release
	unknown   error    // why id is unknown, although the directory may be a member's
}

func clusterOf(dir string) dirCluster {
	if dir == "" {
		return dirCluster{}
	}
	record := rejoin.ReadRecord(dir)
	c := dirCluster{id: record.ClusterID}
	if d, err := datadir.Inspect(dir); err == nil {
		c.id = d.Marker().ClusterID
	} else if _, hidden := os.Stat(datadir.PeersFile(dir)); c.id == "" && (datadir.IsDataDir(dir) || errors.Is(hidden, fs.ErrPermission)) {
		c.unknown = err
	}
	if c.id == "" || record.ClusterID != c.id { // a recovery leaves the record of the former cluster
		record.HTTPAddrs = nil
	}
	for _, addr := range rejoin.Merge(rejoin.Merge(nil, record.Link.HTTPAddr), record.HTTPAddrs...) {
		c.endpoints = append(c.endpoints, schemeOf(dir, record.Link.Files)+addr)
	}
	return c
}

// schemeOf returns how the URLs of the node in dir begin.
func schemeOf(dir string, f ports.Files) string {
	if authority.Folder(datadir.SecurityDir(dir)).Exists() || f.HTTP.Cert != "" || f.AutoHTTP {
		return "https://"
	}
	return "http://"
}

// examineCluster examines the cluster of dir, or any at the endpoints if dir has none. Unless the user has
// chosen the endpoints, it asks at the addresses in dir first, and then at those of the login for its cluster.
func examineCluster(ctx context.Context, s *session.Session, dir string, own dirCluster, chosen bool) (*doctor.Examination, error) {
	if own.id == "" || chosen || len(own.endpoints) == 0 {
		return examineEndpoints(ctx, s, dir, own.id)
	}
	s.Endpoints = own.endpoints
	x, err := examineEndpoints(ctx, s, dir, own.id)
	login := slices.IndexFunc(s.Logins, func(l client.Login) bool { return l.ClusterID == own.id })
	if login < 0 || err == nil && x.Cluster.ClusterID != "" {
		return x, err
	}
	s.Endpoints = s.Logins[login].Endpoints
	if other, err := examineEndpoints(ctx, s, dir, own.id); err == nil && other.Cluster.ClusterID != "" {
		return other, nil
	}
	s.Endpoints = own.endpoints
	return x, err
}

func examineEndpoints(ctx context.Context, s *session.Session, dir, clusterID string) (*doctor.Examination, error) {
	ask, err := asker(ctx, s, dir)
	if err != nil {
		return nil, err
	}
	ask.ClusterID = clusterID
	x, err := ask.Examine(ctx, s.Endpoints)
	if errors.Is(err, doctor.ErrSeveralClusters) {
		return nil, cmdline.Usagef("%w", err)
	}
	return x, err
}

// unchecked returns why x says nothing about the cluster of dir, or "".
func (c dirCluster) unchecked(dir string, x *doctor.Examination, asked []string) string {
	switch {
	case c.unknown != nil:
		return fmt.Sprintf("cannot tell which cluster %s belongs to: %v", dir, c.unknown)
	case c.id != "" && x.Cluster.ClusterID != c.id:
		return fmt.Sprintf("%s belongs to cluster %s, but no node of it answers at %s", dir, c.id, strings.Join(asked, ", "))
	}
	return ""
}
