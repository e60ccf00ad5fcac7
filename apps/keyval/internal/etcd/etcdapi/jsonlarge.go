package etcdapi

import (
	"bufio"
	"encoding/base64"
	"net/http"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/forkbikash/keyval/core/fsm"
)

// jsonPiece is the size of the largest message that is encoded as a whole.
const jsonPiece = 32 << 10

// answerJSON sends a message or a *[lazyAnswer]. A large one is encoded while it is sent: its values are
// the state's own memory, and its text would need several times as much for each request.
func answerJSON(w http.ResponseWriter, answer any) {
	a, ok := answer.(*lazyAnswer)
	if !ok {
		a = &lazyAnswer{message: answer.(proto.Message)}
	}
	w.Header()["Content-Type"] = typeJSON
	if proto.Size(a.message)+a.keysSize() > jsonPiece {
		to := jsonWriter{bufio.NewWriterSize(w, jsonPiece), a.keys}
		if to.message(a.message.ProtoReflect()) != nil || to.Flush() != nil {
			panic(http.ErrAbortHandler) // a partial response must not look complete
		}
		return
	}
	text, err := encodeJSON(a.unpack())
	if err != nil {
		answerError(w, err)
		return
	}
	_, _ = w.Write(text) // the client may have left
}

// jsonWriter writes what [encodeJSON] returns, in pieces. After an error, all writes fail.
type jsonWriter struct {
	*bufio.Writer
	keys map[proto.Message][]fsm.KeyValue // see lazyAnswer
}

func (w jsonWriter) text(s string) { _, _ = w.WriteString(s) }

// message writes m, which must have a field if it is large or lacks keys.
func (w jsonWriter) message(m protoreflect.Message) error {
	if !w.mayLackKeys(m.Interface()) && proto.Size(m.Interface()) <= jsonPiece {
		text, err := encodeJSON(m.Interface())
		if err == nil {
			_, err = w.Write(text)
		}
		return err
	}
	keys, fields, before := w.keys[m.Interface()], m.Descriptor().Fields(), "{"
	for i := range fields.Len() {
		var err error
		switch f := fields.Get(i); {
		case m.Has(f):
			w.text(before)
			err = w.field(m, f)
		case len(keys) > 0 && f == keysField(m): // one is unpacked at a time
			w.text(before)
			err = w.messages(f, len(keys), func(i int) protoreflect.Message { return keyValue(&keys[i]).ProtoReflect() })
		default:
			continue
		}
		if err != nil {
			return err
		}
		before = ","
	}
	return w.WriteByte('}')
}

func (w jsonWriter) mayLackKeys(m proto.Message) bool {
	switch m.(type) {
	case *pb.TxnResponse, *pb.ResponseOp:
		return len(w.keys) > 0
	}
	return w.keys[m] != nil
}

func (w jsonWriter) field(m protoreflect.Message, f protoreflect.FieldDescriptor) error {
	value := m.Get(f)
	switch {
	case f.Kind() == protoreflect.MessageKind && f.IsList():
		list := value.List()
		return w.messages(f, list.Len(), func(i int) protoreflect.Message { return list.Get(i).Message() })
	case f.Kind() == protoreflect.MessageKind && !f.IsMap():
		return w.messages(f, 1, func(int) protoreflect.Message { return value.Message() })
	case f.Kind() == protoreflect.BytesKind && !f.IsList():
		w.text(`"` + f.TextName() + `":"`)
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

// messages writes a field with n messages: one, or more if it is a list.
func (w jsonWriter) messages(f protoreflect.FieldDescriptor, n int, at func(int) protoreflect.Message) error {
	if w.text(`"` + f.TextName() + `":`); !f.IsList() {
		return w.message(at(0))
	}
	before := "["
	for i := range n {
		w.text(before)
		if err := w.message(at(i)); err != nil {
			return err
		}
		before = ","
	}
	return w.WriteByte(']')
}
