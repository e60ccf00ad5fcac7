package api_test

import (
	"encoding/json"
	"reflect"
	"strings"
	"testing"

	"github.com/forkbikash/keyval/client/api"
)

func TestWireForms(t *testing.T) {
	two := uint64(2)
	for want, v := range map[string]any{
		`{"key":"a","value":"<b>","create_revision":1,"mod_revision":2,"version":2,"lease":"7"}`: api.KeyValue{
			Key: "a", Value: []byte("<b>"), CreateRevision: 1, ModRevision: 2, Version: 2, Lease: "7",
		},
		`{"key":"a","value":"","create_revision":0,"mod_revision":0,"version":0,"lease":""}`:                            api.KeyValue{Key: "a", Value: []byte{}},
		`{"key":"a","create_revision":0,"mod_revision":0,"version":0,"lease":""}`:                                       api.KeyValue{Key: "a"},
		`{"key":"YQ==","value":"/w==","create_revision":0,"mod_revision":0,"version":0,"lease":"","encoding":"base64"}`: api.KeyValue{Key: "a", Value: []byte("\xff")},
		`{"type":"delete","id":"3.1","key":"/w==","create_revision":0,"mod_revision":3,"version":0,"lease":"","encoding":"base64"}`: api.Event{
			Type: api.EventDelete, ID: "3.1", KeyValue: api.KeyValue{Key: "\xff", ModRevision: 3},
		},

		`{"key":"a","target":"value","op":"=","value":"1"}`:                           api.Compare{Key: "a", Target: api.TargetValue, Op: api.Equal, Value: []byte("1")},
		`{"key":"YQ==","target":"value","op":"<","value":"/w==","encoding":"base64"}`: api.Compare{Key: "a", Target: api.TargetValue, Op: api.Less, Value: []byte("\xff")},
		`{"key":"a","target":"mod_revision","op":">","value":12}`:                     api.Compare{Key: "a", Target: api.TargetModRevision, Op: api.Greater, Number: 12},
		`{"key":"/w==","target":"exists","op":"!=","value":true,"encoding":"base64"}`: api.Compare{Key: "\xff", Target: api.TargetExists, Op: api.NotEqual, Exists: true},
		`{"op":"put","key":"a","value":"","lease":"7"}`:                               api.Operation{Op: api.OpPut, Key: "a", Value: []byte{}, Lease: "7"},
		`{"op":"put","key":"YQ==","value":"/w==","encoding":"base64"}`:                api.Operation{Op: api.OpPut, Key: "a", Value: []byte("\xff")},

		`{"prefix":"a","target":"lease","op":"=","value":"7"}`:                             api.Compare{Prefix: "a", Target: api.TargetLease, Op: api.Equal, Lease: "7"},
		`{"key":"/w==","to":"","target":"version","op":"=","value":0,"encoding":"base64"}`: api.Compare{Key: "\xff", All: true, Target: api.TargetVersion, Op: api.Equal},
		`{"op":"put","key":"a","keep_value":true,"keep_lease":true,"previous":true}`:       api.Operation{Op: api.OpPut, Key: "a", KeepValue: true, KeepLease: true, Previous: true},
		`{"op":"get_range","prefix":"a/","limit":3,"keys_only":true}`:                      api.Operation{Op: api.OpGetRange, Prefix: "a/", Limit: 3, KeysOnly: true},
		`{"op":"txn","txn":{"failure":[{"op":"get","key":"a"}]}}`:                          api.Operation{Op: api.OpTxn, Txn: &api.TxnRequest{Failure: []api.Operation{{Op: api.OpGet, Key: "a"}}}},
		`{"op":"get","key":"a"}`:                                                               api.Operation{Op: api.OpGet, Key: "a"},
		`{"op":"delete","key":"a"}`:                                                            api.Operation{Op: api.OpDelete, Key: "a"},
		`{"op":"delete_range","prefix":"a/"}`:                                                  api.Operation{Op: api.OpDeleteRange, Prefix: "a/"},
		`{"op":"delete_range","key":"a","to":""}`:                                              api.Operation{Op: api.OpDeleteRange, Key: "a"},
		`{"op":"delete_range","key":"","to":"b"}`:                                              api.Operation{Op: api.OpDeleteRange, To: "b"},
		`{"op":"delete_range","key":"/w==","to":"","encoding":"base64"}`:                       api.Operation{Op: api.OpDeleteRange, Key: "\xff"},
		`{"revision":2,"succeeded":true,"results":[{"op":"put"},{"op":"delete","deleted":2}]}`: api.TxnResponse{Revision: 2, Succeeded: true, Results: []api.OperationResult{{Op: "put"}, {Op: "delete", Deleted: &two}}},
	} {
		got, err := json.Marshal(v)
		if text := strings.NewReplacer(`\u003c`, "<", `\u003e`, ">").Replace(string(got)); err != nil || text != want {
			t.Errorf("%+v:\ngot  %s, %v\nwant %s", v, text, err, want)
		}
		back := reflect.New(reflect.TypeOf(v))
		if err := json.Unmarshal([]byte(want), back.Interface()); err != nil || !reflect.DeepEqual(back.Elem().Interface(), v) {
			t.Errorf("%s: got %+v, %v, want %+v", want, back.Elem(), err, v)
		}
	}
}

func TestRefusedSteps(t *testing.T) {
	for text, want := range map[string]string{
		`{"compare":[{"key":"a","target":"size","op":"=","value":1}]}`:                          "target",
		`{"compare":[{"key":"a","target":"value","op":"==","value":"1"}]}`:                      "op is",
		`{"compare":[{"key":"a","target":"value","op":"=","value":1}]}`:                         "needs a string",
		`{"compare":[{"key":"a","target":"value","op":"="}]}`:                                   "needs a string",
		`{"compare":[{"key":"a","target":"version","op":"=","value":-1}]}`:                      "whole number",
		`{"compare":[{"key":"a","target":"exists","op":"=","value":null}]}`:                     "true or false",
		`{"compare":[{"key":"a","target":"exists","op":"=","value":true,"x":1}]}`:               "unknown field",
		`{"compare":[{"key":"a","target":"exists","op":"=","value":true,"encoding":"base64"}]}`: "not standard base64",
		`{"success":[{"op":"set","key":"a"}]}`:                                                  "op is",
		`{"success":[{"op":"put","key":"a"}]}`:                                                  "needs a value",
		`{"success":[{"op":"put","key":"a","value":1}]}`:                                        "cannot unmarshal number",
		`{"success":[{"op":"get","key":"a","value":"1"}]}`:                                      "takes no value",
		`{"success":[{"op":"delete","key":"a","to":"b"}]}`:                                      "takes no prefix",
		`{"success":[{"op":"put","key":"a","value":"1","ttl":1}]}`:                              "unknown field",
		`{"failure":[{"op":"put","key":"a","value":"1","encoding":"hex"}]}`:                     "encoding",
		`{"compare":[{"key":"a","prefix":"a","target":"version","op":"=","value":1}]}`:          "a non-empty prefix",
		`{"compare":[{"key":"a","target":"lease","op":"=","value":7}]}`:                         "as a string",
		`{"success":[{"op":"put","key":"a","value":"1","keep_value":true}]}`:                    "without one",
		`{"success":[{"op":"put","key":"a","value":"1","lease":"7","keep_lease":true}]}`:        "without one",
		`{"success":[{"op":"delete","key":"a","keep_lease":true}]}`:                             "takes no value",
		`{"success":[{"op":"get","key":"a","previous":true}]}`:                                  "changes nothing",
		`{"success":[{"op":"get","key":"a","limit":1}]}`:                                        "takes no limit",
		`{"success":[{"op":"txn"}]}`:                                                            "nothing else",
		`{"success":[{"op":"txn","txn":{},"key":"a"}]}`:                                         "nothing else",
		`{"success":[{"op":"get","key":"a","txn":{}}]}`:                                         "takes no txn",
		`{"failure":[{"op":"delete_range"}]}`:                                                   "either prefix",
		`{"failure":[{"op":"delete_range","prefix":""}]}`:                                       "not empty",
		`{"failure":[{"op":"delete_range","key":"","to":""}]}`:                                  "both empty",
		`{"failure":[{"op":"delete_range","key":"\n","to":"","encoding":"base64"}]}`:            "both empty",
		`{"failure":[{"op":"delete_range","key":"a"}]}`:                                         "either prefix",
		`{"failure":[{"op":"delete_range","to":"a"}]}`:                                          "either prefix",
		`{"failure":[{"op":"delete_range","key":"a","to":"b","prefix":"c"}]}`:                   "either prefix",
	} {
		var r api.TxnRequest
		if err := json.Unmarshal([]byte(text), &r); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want an error with %q", text, err, want)
		}
	}
	var everything api.TxnRequest
	if err := json.Unmarshal([]byte(`{"success":[{"op":"get_range","key":"","to":""}]}`), &everything); err != nil || everything.Success[0].Key != "\x00" {
		t.Errorf("got %+v, %v, want all keys", everything, err)
	}
	for _, o := range []api.Operation{{}, {Op: api.OpDeleteRange}, {Op: api.OpGet, Key: "a", Prefix: "a"}} {
		if b, err := json.Marshal(o); err == nil {
			t.Errorf("%+v: got %s, want an error", o, b)
		}
	}
}
