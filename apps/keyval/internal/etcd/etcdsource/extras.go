package etcdsource

import (
	"fmt"

	"github.com/forkbikash/keyval/apps/keyval/internal/etcd/etcddata"
	"github.com/forkbikash/keyval/apps/keyval/internal/etcd/etcdsnap"
)

// Extras returns what keyval has added to a snapshot that it wrote, or nil.
func (f *file) Extras() (*etcddata.Extras, error) {
	e, err := etcdsnap.ReadExtras(f.tx)
	if err != nil {
		return nil, fmt.Errorf("read keyval's part of the snapshot: %w", err)
	}
	return e, nil
}
