//go:build long

package deploy

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os/exec"

	"golang.org/x/net/websocket"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// serve answers kubectl logs and kubectl exec, which the API server forwards.
func (k *kubelet) serve() error {
	mux := http.NewServeMux()
	mux.HandleFunc("/containerLogs/{namespace}/{pod}/{container}", func(w http.ResponseWriter, r *http.Request) {
		if p := k.container(r.PathValue("pod")); p != nil {
			_, _ = io.WriteString(w, p.said.String()) // the client may have left
		}
	})
	mux.Handle("/exec/{namespace}/{pod}/{container}", websocket.Server{Handler: func(ws *websocket.Conn) {
		defer func() { _ = ws.Close() }()                                              // kubectl fails without a close frame
		_ = json.NewEncoder(channel{ws, statusChannel}).Encode(exitStatus(k.exec(ws))) // the client may have left
	}})
	s := &httptest.Server{Config: &http.Server{Handler: mux}}
	if err := k.c.net.do(func() (err error) {
		s.Listener, err = net.Listen("tcp4", gateway+":10250")
		return err
	}); err != nil {
		return err
	}
	s.StartTLS()
	k.c.t.Cleanup(s.Close)
	return nil
}

// In the protocol v5.channel.k8s.io, each message begins with one of these bytes.
const (
	stdinChannel = iota
	stdoutChannel
	stderrChannel
	statusChannel
)

type channel struct {
	ws *websocket.Conn
	id byte
}

func (c channel) Write(b []byte) (int, error) {
	return len(b), websocket.Message.Send(c.ws, append([]byte{c.id}, b...))
}

func (k *kubelet) exec(ws *websocket.Conn) error {
	r := ws.Request()
	p := k.container(r.PathValue("pod"))
	if p == nil {
		return errors.New("the container is not running")
	}
	cmd, err := p.command(r.Context(), r.URL.Query()["command"]...)
	if err != nil {
		return err
	}
	cmd.Stdout, cmd.Stderr = channel{ws, stdoutChannel}, channel{ws, stderrChannel}
	stdin, err := cmd.StdinPipe()
	if err != nil {
		return err
	}
	if !r.URL.Query().Has("input") {
		_ = stdin.Close() // nothing was written
	}
	go func() { // Receive also answers pings
		for message := []byte(nil); websocket.Message.Receive(ws, &message) == nil; {
			if message[0] == stdinChannel {
				_, _ = stdin.Write(message[1:]) // the command need not read its input
			} else {
				_ = stdin.Close() // without a terminal, the only other message ends the input
			}
		}
	}()
	if err := p.box.do(cmd.Start); err != nil {
		return err
	}
	return cmd.Wait()
}

func exitStatus(err error) metav1.Status {
	if err == nil {
		return metav1.Status{Status: metav1.StatusSuccess}
	}
	s := metav1.Status{Status: metav1.StatusFailure, Message: err.Error()}
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		s.Reason = "NonZeroExitCode"
		s.Details = &metav1.StatusDetails{Causes: []metav1.StatusCause{{Type: "ExitCode", Message: fmt.Sprint(exit.ExitCode())}}}
	}
	return s
}
