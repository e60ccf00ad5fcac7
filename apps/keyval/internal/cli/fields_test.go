package cli

import (
	"fmt"
	"path/filepath"
	"reflect"
	"testing"

	"github.com/forkbikash/keyval/client"
	"github.com/forkbikash/keyval/client/api"
)

// filledPut returns a put that sets every field of a key that the cluster does not assign, except for the lease.
// It finds them by reflection, so that a new field is tested too.
func filledPut(t *testing.T, key string) api.Operation {
	t.Helper()
	put := client.OpPut(key, nil)
	for field := range reflect.TypeFor[api.KeyValue]().Fields() {
		switch field.Name {
		case "Key", "CreateRevision", "ModRevision", "Version", "Lease":
			continue
		}
		switch to := reflect.ValueOf(&put).Elem().FieldByName(field.Name); to.Kind() {
		case reflect.Slice:
			to.SetBytes([]byte("\xff" + field.Name))
		case reflect.String:
			to.SetString(field.Name)
		case reflect.Uint64:
			to.SetUint(7)
		default:
			t.Fatalf("api.Operation has no field %s that this test can set", field.Name)
		}
	}
	return put
}

// One key is written alone, and several in a transaction.
func TestEveryFieldSurvivesRevertAndImport(t *testing.T) {
	for _, keys := range []int{1, 2} {
		node, file := serveInMemory(t), filepath.Join(t.TempDir(), "keys.jsonl")
		c, err := client.New([]string{node.HTTPAddr}, client.Options{})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(c.Close)
		putAll := func(put func(key string) api.Operation) (revision uint64) {
			txn := c.Txn()
			for i := range keys {
				txn.Then(put(fmt.Sprint("p/", i)))
			}
			done, err := txn.Commit(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			return done.Revision
		}
		contents := func() (all []api.KeyValue) {
			for page, err := range c.List(t.Context(), client.Prefix("")) {
				if err != nil {
					t.Fatal(err)
				}
				for _, kv := range page.Items {
					kv.CreateRevision, kv.ModRevision, kv.Version = 0, 0, 0
					all = append(all, kv)
				}
			}
			return all
		}
		play(t, node, step{"history", ""}) // waits until the new cluster has chosen its format
		filled := putAll(func(key string) api.Operation { return filledPut(t, key) })
		want, archive := contents(), archived(t, node, nil)
		playAll(t, node, "export p/ -file "+file, "export p/ -strip-prefix -file "+file+".stripped.jsonl")
		for _, command := range []func(emptied uint64) string{
			func(uint64) string { return fmt.Sprint("revert -prefix p/ -to r", filled) },
			func(emptied uint64) string { return fmt.Sprint("revert -change r", emptied) },
			func(uint64) string { return fmt.Sprint("revert -prefix p/ -to r", filled, " -archive ", archive) },
			func(uint64) string { return "import " + file },
			func(uint64) string { return "import -prefix p/ " + file + ".stripped.jsonl" },
		} {
			line := command(putAll(func(key string) api.Operation { return client.OpPut(key, nil) }))
			playAll(t, node, line)
			if got := contents(); !reflect.DeepEqual(got, want) {
				t.Errorf("%s: got %+v, want %+v", line, got, want)
			}
		}
	}
}
