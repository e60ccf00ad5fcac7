package fsm

import (
	"bytes"
	"reflect"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/forkbikash/keyval/core/fsm/snapshotpb"
)

// numbers are at the boundaries of the varint encoding.
var numbers = []uint64{1, 127, 128, 1 << 14, 1<<21 - 1, 1 << 21, 1 << 40, 1<<64 - 16}

// filledKeyValue returns a key whose numeric fields count up from n. It sets them by reflection, so
// that a new field is tested too.
func filledKeyValue(key string, n uint64) KeyValue {
	kv := KeyValue{Key: key, Value: ValueOf([]byte("value"))}
	for _, field := range reflect.ValueOf(&kv).Elem().Fields() {
		if field.IsZero() {
			field.SetUint(n)
			n++
		}
	}
	return kv
}

func TestRecordKeepsItsFields(t *testing.T) {
	for _, n := range numbers {
		for _, length := range []int{1, 127, 128, maxKey} {
			want := filledKeyValue(strings.Repeat("k", length), n)
			rec := want.record()
			if got := rec.keyValue(); !reflect.DeepEqual(got, want) {
				t.Errorf("got %.20v, want %.20v", got, want)
			}
			if rec.create() != want.CreateRevision || rec.mod() != want.ModRevision || !rec.live() {
				t.Errorf("%.20v has create %d, mod %d, live %v", want, rec.create(), rec.mod(), rec.live())
			}
			if size := headLen([]byte(want.Key), want.fields()) + want.Value.Len(); size != rec.size() {
				t.Errorf("a record of %d bytes is allocated with %d", rec.size(), size)
			}
		}
	}
	if rec := newTombstone("k", 9); rec.live() || rec.mod() != 9 {
		t.Errorf("a tombstone has live %v, mod %d, want false, 9", rec.live(), rec.mod())
	}
}

// The hand-written encoding of keys matches the schema's, for every field of the schema.
func TestKeyBlockEncodingMatchesSchema(t *testing.T) {
	for i, n := range numbers {
		key := &snapshotpb.Key{
			Key:     bytes.Repeat([]byte("k"), 1+i*200),
			Version: &snapshotpb.Version{Value: bytes.Repeat([]byte("v"), i*200)},
		}
		version := key.Version.ProtoReflect()
		for j, all := 0, version.Descriptor().Fields(); j < all.Len(); j++ {
			if field := all.Get(j); field.Name() != "value" {
				version.Set(field, protoreflect.ValueOfUint64(n+uint64(j)))
			}
		}
		want, err := proto.MarshalOptions{Deterministic: true}.Marshal(&snapshotpb.Keys{Keys: []*snapshotpb.Key{key}})
		if err != nil {
			t.Fatal(err)
		}
		rec := keyValueOf(key).record()
		if got := appendKey(nil, rec); !bytes.Equal(got, want) {
			t.Fatalf("the block is\n%x, want\n%x", got, want)
		}
		var parsed record
		err = eachKey(want, func(k keyMessage) error {
			parsed = newRecord(k.key, k.fields)
			return nil
		})
		if err != nil || !parsed.equal(rec) {
			t.Errorf("parsed %q, %v, want %q", parsed.text(), err, rec.text())
		}
	}
}

func TestPutOfAVersionKeepsItsContents(t *testing.T) {
	version := filledKeyValue("k", 1)
	m, value := version.record().asPut()
	put := plainRecord(m.GetKey(), fieldsOfPut(m, value))
	want := version
	want.CreateRevision, want.ModRevision, want.Version, want.Lease = 0, 0, 0, 0
	if got := put.keyValue(); !reflect.DeepEqual(got, want) || !put.sameContents(version.record()) {
		t.Errorf("got %+v, want %+v, and the same contents", got, want)
	}
	if want.Value = ValueOf(nil); put.sameContents(want.record()) || put.sameContents(record{}) || !(record{}).sameContents(record{}) {
		t.Error("only equal values, or no versions, have the same contents")
	}
}
