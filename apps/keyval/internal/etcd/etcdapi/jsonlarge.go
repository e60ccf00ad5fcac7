package etcdapi

import (
	"bufio"
	"encoding/base64"
	"net/http"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// jsonPiece is the size of the largest message that is encoded as a whole.
const jsonPiece = 32 << 10

// answerJSON sends a response. A large one is encoded while it is sent: its values are the state's
// own memory, and its text would need several times as much for each request.
func answerJSON(w http.ResponseWriter, m proto.Message) {
	if proto.Size(m) > jsonPiece {
		w.Header()["Content-Type"] = typeJSON
		to := jsonWriter{bufio.NewWriterSize(w, jsonPiece)}
		if to.message(m.ProtoReflect()) != nil || to.Flush() != nil {
			panic(http.ErrAbortHandler) // a partial response must not look complete
		}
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
	fields, before := m.Descriptor().Fields(), "{"
	for i := range fields.Len() {
		if f := fields.Get(i); m.Has(f) {
			w.text(before)
			if err := w.field(m, f); err != nil {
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
		w.text(name)
		return w.messages(value.List())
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

// messages writes a list that is not empty.
func (w jsonWriter) messages(list protoreflect.List) error {
	before := "["
	for i := range list.Len() {
		w.text(before)
		if err := w.message(list.Get(i).Message()); err != nil {
			return err
		}
		before = ","
	}
	return w.WriteByte(']')
}
