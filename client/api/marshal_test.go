package api

import (
	"reflect"
	"testing"
)

// FuzzMarshal compares the handwritten encoders with the library, for each field alone and for all together.
func FuzzMarshal(f *testing.F) {
	for _, text := range []string{"", "shop/a", "\"\\/<&>\b\f\n\r\t\x00\x1f\x7f", "é€\u2028😀\u2029\ufffd", "\u2029", "\xff", "\xe2\x80"} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		compare := func(got []byte, wire any) {
			t.Helper()
			if want, err := marshal(wire); err != nil || string(got) != string(want) {
				t.Errorf("got %s, want %s (%v)", got, want, err)
			}
		}
		for _, kv := range variants[KeyValue](text) {
			got, _ := kv.MarshalJSON()
			compare(got, kv.wire())
			if back := new(KeyValue); kv.Lease == "" && (back.UnmarshalJSON(got) != nil || !reflect.DeepEqual(*back, kv)) {
				t.Errorf("%s is read as %+v, want %+v", got, *back, kv)
			}
		}
		for _, j := range variants[jsonOperation](text) {
			compare(j.marshal(), j)
		}
	})
}

// variants returns a value for each field that has only that field, and one with all. It leaves out Txn.
func variants[T any](text string) (each []T) {
	var all T
	for field := range reflect.TypeFor[T]().Fields() {
		if field.Name != "Txn" {
			var one T
			fill(reflect.ValueOf(&one).Elem().FieldByIndex(field.Index), text)
			fill(reflect.ValueOf(&all).Elem().FieldByIndex(field.Index), text)
			each = append(each, one)
		}
	}
	return append(each, all)
}
