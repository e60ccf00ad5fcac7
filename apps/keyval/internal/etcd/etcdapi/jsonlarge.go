package etcdapi

import (
	"bufio"
	"encoding/base64"
	"net/http"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// jsonPiece is the size of the largest message that is encoded as a whole.
const jsonPiece = 32 << 10

// answerJSON sends a message or a *[rangeAnswer]. A large one is encoded while it is sent: its values are
// the state's own memory, and its text would need several times as much for each request.
func answerJSON(w http.ResponseWriter, answer any) {
	m, _ := answer.(proto.Message)
	if r, is := answer.(*rangeAnswer); is {
		if r.itemsSize() > jsonPiece {
			streamJSON(w, func(to jsonWriter) error { return to.rangeAnswer(r) })
			return
		}
		m = r.unpacked()
	}
	if proto.Size(m) > jsonPiece {
		streamJSON(w, func(to jsonWriter) error { return to.message(m.ProtoReflect()) })
		return
	}
	text, err := encodeJSON(m)
	if err != nil {
		answerError(w, err)
		return
	}
	w.Header()["Content-Type"] = typeJSON
	_, _ = w.Write(text) // the client may have left
}

func streamJSON(w http.ResponseWriter, write func(jsonWriter) error) {
	w.Header()["Content-Type"] = typeJSON
	to := jsonWriter{bufio.NewWriterSize(w, jsonPiece)}
	if write(to) != nil || to.Flush() != nil {
		panic(http.ErrAbortHandler) // a partial response must not look complete
	}
}

// jsonWriter writes what [encodeJSON] returns, in pieces. After an error, all writes fail.
type jsonWriter struct{ *bufio.Writer }

func (w jsonWriter) text(s string) { _, _ = w.WriteString(s) }

func (w jsonWriter) message(m protoreflect.Message) error {
	if proto.Size(m.Interface()) <= jsonPiece {
		text, err := encodeJSON(m.Interface())
		if err == nil {
			_, err = w.Write(text)
		}
		return err
	}
	return w.fields(m, w.field)
}

// rangeAnswer writes an answer that has items, and unpacks one at a time.
func (w jsonWriter) rangeAnswer(r *rangeAnswer) error {
	m := &pb.RangeResponse{Header: r.header, Kvs: []*mvccpb.KeyValue{{}}, More: r.more, Count: r.count}
	return w.fields(m.ProtoReflect(), func(m protoreflect.Message, f protoreflect.FieldDescriptor) error {
		if f.Number() != fieldRangeKeys {
			return w.field(m, f)
		}
		return w.messages(f, len(r.items), func(i int) protoreflect.Message { return keyValue(new(r.item(i))).ProtoReflect() })
	})
}

// fields writes an object, and calls field for each field of m that is set. There must be one.
func (w jsonWriter) fields(m protoreflect.Message, field func(protoreflect.Message, protoreflect.FieldDescriptor) error) error {
	fields, before := m.Descriptor().Fields(), "{"
	for i := range fields.Len() {
		if f := fields.Get(i); m.Has(f) {
			w.text(before)
			if err := field(m, f); err != nil {
				return err
			}
			before = ","
		}
	}
	return w.WriteByte('}')
}

func (w jsonWriter) field(m protoreflect.Message, f protoreflect.FieldDescriptor) error {
	name, value := `"`+f.TextName()+`":`, m.Get(f)
	switch {
	case f.Kind() == protoreflect.MessageKind && f.IsList():
		list := value.List()
		return w.messages(f, list.Len(), func(i int) protoreflect.Message { return list.Get(i).Message() })
	case f.Kind() == protoreflect.MessageKind && !f.IsMap():
		w.text(name)
		return w.message(value.Message())
	case f.Kind() == protoreflect.BytesKind && !f.IsList():
		w.text(name + `"`)
		encoder := base64.NewEncoder(base64.StdEncoding, w)
		_, _ = encoder.Write(value.Bytes())
		_ = encoder.Close()
		return w.WriteByte('"')
	}
	alone := m.New()
	alone.Set(f, value)
	text, err := encodeJSON(alone.Interface())
	if err == nil {
		_, err = w.Write(text[1 : len(text)-1])
	}
	return err
}

// messages writes a field with a list of n messages, at least one.
func (w jsonWriter) messages(f protoreflect.FieldDescriptor, n int, at func(int) protoreflect.Message) error {
	before := `"` + f.TextName() + `":[`
	for i := range n {
		w.text(before)
		if err := w.message(at(i)); err != nil {
			return err
		}
		before = ","
	}
	return w.WriteByte(']')
}
