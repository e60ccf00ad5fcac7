// Package strictjson parses JSON as a node does. It rejects input that encoding/json would
// silently alter: invalid Unicode, unpaired surrogates and duplicate fields. So what is stored
// is exactly what was sent.
//
// [Check] and [Decode] handle whole documents. A [Parser] is for custom decoders.
package strictjson
