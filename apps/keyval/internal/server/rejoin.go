package server

import (
	"context"
	"path/filepath"

	"github.com/forkbikash/keyval/apps/keyval/internal/disk/datadir"
	"github.com/forkbikash/keyval/apps/keyval/internal/server/rejoin"
	"github.com/forkbikash/keyval/client/api/pinned"
)

// prepareRejoin finishes an interrupted keyval rejoin. For a node whose data was set aside, it replaces
// the flags that would found a cluster with those that join the one that was confirmed then.
func (s *server) prepareRejoin(context.Context) error {
	c := &s.cfg
	if c.InMemory() {
		return nil
	}
	folder, finished, err := datadir.FinishSetAside(c.Dir)
	if err != nil {
		return err
	}
	if finished {
		s.log.Info("finished setting this node's data aside", "dir", folder)
	}
	s.record = rejoin.ReadRecord(c.Dir)
	if d, err := datadir.Inspect(c.Dir); err != nil || d.Marker().ClusterID != s.record.ClusterID {
		s.record = rejoin.Record{} // opening the directory reports any error
	}
	if !s.record.Rejoining {
		return nil
	}
	c.BootstrapExpect, c.expectErr = 0, nil
	switch own, _ := c.securityFolder().Authority(); { // the start reports a damaged key
	case own != nil:
		c.JoinToken, c.tokenErr = pinned.Token{}, nil
	case s.record.Token != "" && !c.skipSavedToken:
		s.otherToken = c.JoinToken.Secret != "" && c.JoinToken != s.record.SavedToken()
		c.JoinToken, c.tokenErr = s.record.SavedToken(), nil
	}
	if c.PeerPort && len(c.Join) == 0 && !c.isSecured() {
		c.Peers = rejoin.Merge(s.record.RaftAddrs, c.Peers...)
		return nil
	}
	var urls []string
	for _, addr := range s.record.HTTPAddrs {
		urls = append(urls, "http://"+addr)
	}
	c.Join, c.Peers = rejoin.Merge(urls, c.Join...), nil
	return nil
}

// IsAlone reports whether the node knows of no other, from its settings or from its last run.
func (c Config) IsAlone() bool {
	return len(c.joinAddrs()) == 0 && (c.InMemory() || len(rejoin.ReadRecord(c.Dir).HTTPAddrs) == 0)
}

// link returns the settings with which the node calls others, for use in any working directory.
func (c Config) link() rejoin.Link {
	f := c.files()
	for _, name := range []*string{&f.Raft.CA, &f.Raft.Cert, &f.Raft.Key, &f.HTTP.Cert, &f.HTTP.Key, &f.HTTP.Clients} {
		if abs, err := filepath.Abs(*name); err == nil && *name != "" {
			*name = abs
		}
	}
	return rejoin.Link{Files: f, Transport: c.Transport, PeerPort: c.PeerPort, RaftBind: c.RaftAddr, RaftAddr: c.peerRaftAddr(), HTTPAddr: c.peerHTTPAddr()}
}
