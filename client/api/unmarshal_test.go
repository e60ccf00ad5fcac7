package api

import (
	"encoding/json"
	jsonv2 "encoding/json/v2"
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"
	"unicode/utf8"
)

// fill sets all fields of v, so that the tests fail for a new one that the scanner does not know.
func fill(v reflect.Value, text string) {
	switch p := v.Addr().Interface().(type) {
	case *time.Time:
		*p = time.Date(2026, 12, 23, 3, 10, 0, 5, time.UTC)
	case *string:
		*p = text
	case *[]byte:
		*p = []byte(text)
	case *uint64:
		*p = 1 << 63
	case *bool:
		*p = true
	default:
		if v.Kind() == reflect.Pointer {
			v.Set(reflect.New(v.Type().Elem()))
			fill(v.Elem(), text)
			return
		}
		for _, field := range v.Fields() {
			fill(field, text)
		}
	}
}

func mustMarshal(t testing.TB, v any) []byte {
	t.Helper()
	text, err := json.Marshal(v)
	if err != nil {
		t.Fatal(err)
	}
	return text
}

func scansAllFields[T any](t *testing.T, read func(*T, *scanner), text string) {
	t.Helper()
	var got, want T
	fill(reflect.ValueOf(&want).Elem(), text)
	if e, ok := any(&want).(*Event); ok {
		e.Type = EventDelete
	}
	if b := mustMarshal(t, want); !scan(b, func(s *scanner) { read(&got, s) }) || !reflect.DeepEqual(got, want) {
		t.Errorf("%s: got %+v, want %+v", b, got, want)
	}
}

func TestScannerReadsAllFields(t *testing.T) {
	for _, text := range []string{"a", "more than eight bytes", "<\"é\\\n\x00😀>, and more", "\xff"} {
		if utf8.ValidString(text) { // some fields are always text
			scansAllFields(t, (*Event).scan, text)
			scansAllFields(t, (*Change).scan, text)
			scansAllFields(t, (*Difference).scan, text)
		}
		value := []byte(text)
		want := TxnRequest{
			Compare: []Compare{
				{Key: text, Target: TargetValue, Op: Equal, Value: value},
				{Prefix: text, Target: TargetVersion, Op: Less, Number: 3},
				{Key: text, All: true, To: text, Target: TargetLease, Op: Equal, Lease: "7"},
			},
			Success: []Operation{
				{Op: OpPut, Key: text, Value: value, Lease: "7", Previous: true},
				{Op: OpPut, Key: text, KeepValue: true, KeepLease: true},
				{Op: OpGetRange, Key: text, To: text, Limit: 2, KeysOnly: true, CountOnly: true},
			},
			Failure: []Operation{{Op: OpTxn, Txn: &TxnRequest{Success: []Operation{{Op: OpDeleteRange, Prefix: text}}}}},
		}
		if _, ok := ScanTxnRequest(mustMarshal(t, want), 7); ok {
			t.Error("8 entries were scanned, want at most 7")
		}
		if got, ok := ScanTxnRequest(mustMarshal(t, want), 8); !ok || !reflect.DeepEqual(got, want) {
			t.Errorf("got %+v, %v, want %+v", got, ok, want)
		}
	}
}

// Whatever the scanner accepts, the library reads in the same way.
func FuzzScanTxnRequest(f *testing.F) {
	for _, step := range []string{
		`"value":""`, `"value":null`, `"value":"12345678\ud83d\ude00\u00E9\/\b\f\r\t"`, `"value":"\ud83d"`, `"value":"\ude00\ud83d"`,
		`"value":"\u12"`, `"value":"\x"`, "\"value\":\"\xff\"", "\"value\":\"1234\n5678\"", `"value":"a","value":"b"`, `"value":"a","ttl":null`,
		`"value":"/w==","encoding":"base64"`, `"value":"/x==","encoding":"base64"`, `"value":"","limit":00`, `"value":"",`,
		`"value":"","limit":18446744073709551616`, `"value":"","previous":1`, `"value":""}]} x`,
	} {
		f.Add(`{"success": [{"op": "put", "key": "YQ==", ` + step + `}], "failure": null}`)
	}
	for _, operand := range []string{`"version","value":1 `, `"version","value":"1"`, `"lease","value":"7"`, `"value","value":null`, `"exists","value":true`} {
		f.Add(`{"compare":[{"key":"a","op":"=","target":` + operand + `}]}`)
	}
	f.Fuzz(func(t *testing.T, text string) {
		got, ok := ScanTxnRequest([]byte(text), len(text))
		if !ok {
			return
		}
		var want TxnRequest
		if err := jsonv2.Unmarshal([]byte(text), &want, jsonv2.RejectUnknownMembers(true)); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("got %+v, want %+v, %v", got, want, err)
		}
	})
}

func TestUnmarshalPages(t *testing.T) {
	const item = `{"key":"YQ==","value":"/w==","create_revision":0,"mod_revision":0,"version":0,"lease":"","encoding":"base64"}`
	kv := KeyValue{Key: "a", Value: []byte("\xff")}
	for text, want := range map[string]any{
		`{"revision":2,"items":[` + item + `,{"key":"b"},{"key":"c","value":""}],"cursor":"c"}`: &Keys{
			Revision: 2, Items: []KeyValue{kv, {Key: "b"}, {Key: "c", Value: []byte{}}}, Cursor: "c",
		},
		`{"items":[` + strings.Repeat(item+",", 40) + item + `],"cursor":"c"}`: &Keys{Items: slices.Repeat([]KeyValue{kv}, 41), Cursor: "c"},
		`{"items":[]}`:   &Keys{Items: []KeyValue{}},
		`{"revision":2}`: &Keys{Revision: 2},
		`{"items":[{"key":"a","added later":[1]}]}`:                            &Keys{Items: []KeyValue{{Key: "a"}}},
		`{"added later":{"items":[` + item + `]},"items":[]}`:                  &Keys{Items: []KeyValue{}},
		`{"from":1,"items":[{"key":"a","unknown":true,"after":` + item + `}]}`: &Diff{From: 1, Items: []Difference{{Key: "a", Unknown: true, After: &kv}}},
		`{"changes":[{"key":"/w==","encoding":"base64","revision":0,"before":` + item + `}],"begin":{"revision":1}}`: &History{
			Changes: []Change{{Key: "\xff", Before: &kv}}, Begin: Moment{Revision: 1},
		},
		`{"type":"put","key":"a","value":"b","added later":1}`: &Event{Type: EventPut, Key: "a", Value: []byte("b")},
	} {
		b, got := []byte(text), reflect.New(reflect.TypeOf(want).Elem()).Interface()
		err := Unmarshal(b, got)
		if clear(b); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%s: got %+v, %v, want %+v", text, got, err, want)
		}
		for end := range len(text) {
			if Unmarshal([]byte(text[:end]), got) == nil {
				t.Errorf("%s: got no error", text[:end])
			}
		}
	}
}

// BenchmarkUnmarshal shows what the scanner saves, compared with the library decoding into plain structs.
func BenchmarkUnmarshal(b *testing.B) {
	random := make([]byte, 1<<20)
	_, _ = rand.NewChaCha8([32]byte{}).Read(random)
	var document strings.Builder
	for document.Len() < 1<<20 {
		fmt.Fprintf(&document, `{"id":%d,"name":"%x"},`, rand.N(1<<rand.N(30)), random[:rand.N(8)])
	}
	for _, c := range []struct {
		name  string
		keys  int
		value string
	}{
		{"small", 1000, strings.Repeat("v", 32)},
		{"text", 1, strings.Repeat("v", 1<<20)},
		{"escapes", 1, document.String()},
		{"binary", 1, string(random)},
	} {
		var page Keys
		for i := range c.keys {
			page.Items = append(page.Items, KeyValue{Key: fmt.Sprintf("k/%014d", i), Value: []byte(c.value), CreateRevision: 1234, ModRevision: 1234, Version: 1})
		}
		text := mustMarshal(b, page)
		b.Run(c.name+"/scanner", func(b *testing.B) {
			for b.Loop() {
				if err := Unmarshal(text, new(Keys)); err != nil {
					b.Fatal(err)
				}
			}
		})
		b.Run(c.name+"/library", func(b *testing.B) {
			for b.Loop() {
				var page struct {
					Items []jsonKeyValue `json:"items"`
				}
				err := jsonv2.Unmarshal(text, &page)
				for i := 0; i < len(page.Items) && err == nil; i++ {
					_, err = page.Items[i].keyValue()
				}
				if err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}

func TestUnmarshalRequestErrors(t *testing.T) {
	for text, want := range map[string]string{
		`{"NAME":"a","kei":"b"}`:                  `unknown field "kei"`,
		`{"kei":"b","permissions":[{"key":"a"}]}`: "access must be",
	} {
		if err := UnmarshalRequest([]byte(text), new(Role)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want an error with %q", text, err, want)
		}
	}
}
