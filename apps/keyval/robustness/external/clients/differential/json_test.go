//go:build long

package differential

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
)

// doJSON calls a method through the JSON gateway.
func (n *node) doJSON(ctx context.Context, c call, token string) (proto.Message, error) {
	all := c.newAnswer()
	err := n.eachJSON(ctx, c, token, func(part proto.Message) bool {
		proto.Merge(all, part)
		return true
	})
	return all, err
}

// eachJSON visits the messages that a call returns, until visit returns false.
func (n *node) eachJSON(ctx context.Context, c call, token string, visit func(proto.Message) bool) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	a, err := n.post(ctx, c, token)
	if err != nil {
		return status.Error(codes.Unavailable, err.Error())
	}
	defer a.Body.Close() //nolint:errcheck // read-only
	for from := json.NewDecoder(a.Body); ; {
		var text json.RawMessage
		if err := from.Decode(&text); errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return status.Error(codes.Unavailable, err.Error())
		}
		var part struct{ Result, Error json.RawMessage }
		switch {
		case c.method.IsStreamingServer():
			if err := json.Unmarshal(text, &part); err != nil {
				return fmt.Errorf("%w in %s", err, text)
			}
		case a.StatusCode == http.StatusOK:
			part.Result = text
		default:
			part.Error = text
		}
		if part.Error != nil {
			return jsonError(a.StatusCode, part.Error)
		}
		m := c.newAnswer()
		if err := protojson.Unmarshal(part.Result, m); err != nil {
			return fmt.Errorf("%w in %s", err, text)
		}
		if !visit(m) {
			return nil
		}
	}
}

func (n *node) post(ctx context.Context, c call, token string) (*http.Response, error) {
	body, err := protojson.Marshal(c.request)
	if err != nil {
		return nil, err
	}
	scheme := "http://"
	if n.Certs != nil {
		scheme = "https://"
	}
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, scheme+n.HTTP+c.path(), bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	if token != "" {
		r.Header.Set("Authorization", token)
	}
	return n.web.Do(r)
}

// jsonError returns the error that a JSON body describes, with the HTTP status appended.
func jsonError(httpStatus int, text []byte) error {
	var why struct {
		Code    codes.Code
		Message string
	}
	if err := json.Unmarshal(text, &why); err != nil {
		return fmt.Errorf("%w in %s", err, text)
	}
	return status.Errorf(why.Code, "%s (HTTP %d)", why.Message, httpStatus)
}
