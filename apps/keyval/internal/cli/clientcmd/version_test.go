package clientcmd

import (
	"fmt"
	"net/http"
	"testing"

	"github.com/forkbikash/keyval/apps/keyval/internal/etcd/etcdsnap"
	"github.com/forkbikash/keyval/apps/keyval/internal/etcd/etcdsource"
	pb "github.com/forkbikash/keyval/core/command/commandpb"
)

// snapshotWithQuota is a snapshot in etcd's format that keyval wrote.
type snapshotWithQuota struct{ etcdsource.Source }

func (snapshotWithQuota) Extras() (*etcdsnap.Extras, error) {
	return &etcdsnap.Extras{Quotas: []*pb.Quota{{Prefix: []byte("a"), MaxKeys: 1}}}, nil
}

func TestRestoresNeedTheirVersion(t *testing.T) {
	for _, test := range []struct {
		since int
		name  string
		holds func(*etcdImport) bool
	}{
		{9, "quotas", func(i *etcdImport) bool { return i.readExtras(t.Context()) == nil && len(i.extras.quotas) > 0 }},
		{10, "exact", func(i *etcdImport) bool { return (&gate{session: i.session}).upgraded(t.Context()) }},
	} {
		for _, version := range []int{test.since - 1, test.since} {
			t.Run(fmt.Sprint(test.name, " in ", version), func(t *testing.T) {
				t.Parallel() // an older cluster gets a second to upgrade
				i, _ := importInto(t, func(w http.ResponseWriter, _ *http.Request) {
					_, _ = fmt.Fprintf(w, `{"command_version":%d,"min_command_version":%[1]d}`, version)
				})
				i.source = snapshotWithQuota{}
				if got, want := test.holds(i), version == test.since; got != want {
					t.Errorf("got %t, want %t", got, want)
				}
			})
		}
	}
}
