package demo

import (
	"errors"
	"fmt"
	"net/http"

	"github.com/forkbikash/keyval/apps/keyval/internal/web/demo/cluster"
	"github.com/forkbikash/keyval/apps/keyval/internal/web/demo/scenes"
)

const (
	maxKey   = 200  // bytes
	maxValue = 2000 // bytes

	maxStored = 16 << 20 // bytes of all keys, with their old versions
)

// changeNode stops or starts a node, cuts it off from the others, or makes its disk slow.
func (h *handler) changeNode(w http.ResponseWriter, r *http.Request) {
	var want struct {
		Up       *bool `json:"up"`
		CutOff   *bool `json:"cut_off"`
		SlowDisk *bool `json:"slow_disk"`
	}
	if !readJSON(w, r, &want) {
		return
	}
	id := r.PathValue("id")
	var err error
	switch {
	case want.Up == nil && want.CutOff == nil && want.SlowDisk == nil:
		err = errors.New("nothing to change: set up, cut_off or slow_disk")
	case want.Up != nil && *want.Up:
		err = h.cluster.Start(id)
	case want.Up != nil:
		err = h.cluster.Kill(id)
	}
	if err == nil && want.CutOff != nil {
		err = h.cluster.CutOff([]string{id}, *want.CutOff)
	}
	if err == nil && want.SlowDisk != nil {
		err = h.cluster.SlowDown(id, *want.SlowDisk)
	}
	writeResult(w, err)
}

// changeLink cuts or restores a link.
func (h *handler) changeLink(w http.ResponseWriter, r *http.Request) {
	var want struct {
		From string `json:"from"`
		To   string `json:"to"`
		Cut  bool   `json:"cut"`
		Both bool   `json:"both"`
	}
	if !readJSON(w, r, &want) {
		return
	}
	err := h.cluster.Cut(want.From, want.To, want.Cut)
	if err == nil && want.Both {
		err = h.cluster.Cut(want.To, want.From, want.Cut)
	}
	writeResult(w, err)
}

// heal undoes all injected faults.
func (h *handler) heal(w http.ResponseWriter, _ *http.Request) { writeResult(w, h.cluster.Heal()) }

// changeCluster starts a new cluster, or restarts the nodes with a different timing.
func (h *handler) changeCluster(w http.ResponseWriter, r *http.Request) {
	var want struct {
		Nodes int     `json:"nodes"` // of a new cluster; 0 keeps this one
		Scale float64 `json:"scale"`
	}
	switch {
	case !readJSON(w, r, &want):
	case want.Nodes == 0:
		writeResult(w, h.cluster.Rescale(want.Scale))
	default:
		writeResult(w, h.restart(cluster.Setup{Nodes: want.Nodes, Scale: want.Scale}))
	}
}

// restart starts a new cluster. It ends the current scene, whose texts are about the old one.
func (h *handler) restart(s cluster.Setup) error {
	if err := s.Check(); err != nil {
		return err
	}
	if err := h.player.Play(""); err != nil {
		return err
	}
	return h.cluster.Restart(s)
}

// playScene starts a guided scene, or stops the current one.
func (h *handler) playScene(w http.ResponseWriter, r *http.Request) {
	var want struct {
		Name   string  `json:"name"` // empty to end it
		Scale  float64 `json:"scale"`
		Manual bool    `json:"manual"`
	}
	if readJSON(w, r, &want) {
		writeResult(w, h.player.Start(want.Name, scenes.Options{Scale: want.Scale, Manual: want.Manual}))
	}
}

// continueScene resumes a scene that waits for the user.
func (h *handler) continueScene(w http.ResponseWriter, r *http.Request) {
	var want struct {
		Texts int `json:"texts"` // how many the user has read
	}
	if readJSON(w, r, &want) {
		h.player.Continue(want.Texts)
		writeResult(w, nil)
	}
}

// request reads, writes or deletes a key as a client.
func (h *handler) request(w http.ResponseWriter, r *http.Request) {
	var want struct {
		Node   string `json:"node"` // empty for the leader
		Key    string `json:"key"`
		Value  string `json:"value"`
		Read   bool   `json:"read"`
		Delete bool   `json:"delete"`
	}
	if !readJSON(w, r, &want) {
		return
	}
	var err error
	switch {
	case want.Key == "":
		err = errors.New("the key is empty")
	case len(want.Key) > maxKey:
		err = fmt.Errorf("the key is too long: the demo allows %d bytes", maxKey)
	case len(want.Value) > maxValue:
		err = fmt.Errorf("the value is too long: the demo allows %d bytes", maxValue)
	case !want.Read && h.cluster.Stored() > maxStored:
		err = errors.New("the demo's storage is full: start a new cluster")
	}
	if err != nil {
		writeError(w, http.StatusBadRequest, err)
		return
	}
	select {
	case h.requests <- struct{}{}:
		defer func() { <-h.requests }()
	default:
		writeError(w, http.StatusTooManyRequests, errors.New("too many pending requests: try again later"))
		return
	}
	switch {
	case want.Read:
		writeJSON(w, http.StatusOK, h.cluster.Read(r.Context(), want.Node, want.Key))
	case want.Delete:
		writeJSON(w, http.StatusOK, h.cluster.Write(r.Context(), want.Node, want.Key, nil))
	default:
		writeJSON(w, http.StatusOK, h.cluster.Write(r.Context(), want.Node, want.Key, &want.Value))
	}
}
