package datadir

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strconv"

	"github.com/forkbikash/keyval/apps/keyval/internal/base/lazyregexp"
)

// Format is the newest marker format that this program reads. Raise it when adding a field, because
// a program that does not know the field would drop it when it rewrites the marker. A marker is
// written in the oldest format that can represent it, so that older programs can still use the
// directory.
//
//   - 1: without log_dir
//   - 2: with log_dir, once the log was migrated
//   - 3: with shared_snapshots, while large snapshots share files
const Format = 3

// ErrNewerFormat means that a newer keyval wrote the directory.
var ErrNewerFormat = errors.New("written by a newer keyval: upgrade this one")

// A Marker identifies the node that owns a data directory.
type Marker struct {
	ClusterID   string // empty until the node founded or joined a cluster
	NodeID      string
	LogStore    string // name of the log store in LogDir
	LogDir      string // name of the log store's directory in DIR; empty means log
	Guard       string // how the log store is guarded: on, strict or off
	Incarnation uint64 // random, generated when the node took the directory; never 0
	Member      bool   // the node is, as far as it knows, a member of its cluster
	Joining     bool   // the node was told to join a cluster and is not a member yet

	// SharedSnapshots means that a snapshot may share files with others.
	SharedSnapshots bool
}

// markerFile is the JSON form of a Marker.
type markerFile struct {
	Format      int    `json:"format"`
	ClusterID   string `json:"cluster_id"`
	NodeID      string `json:"node_id"`
	LogStore    string `json:"log_store"`
	LogDir      string `json:"log_dir,omitempty"`
	Guard       string `json:"guard"`
	Incarnation string `json:"incarnation"` // 16 hexadecimal digits: JSON numbers lose bits
	Member      bool   `json:"member"`
	Joining     bool   `json:"joining"`

	SharedSnapshots bool `json:"shared_snapshots,omitempty"`
}

func encodeMarker(m Marker) []byte {
	format := 1
	if m.LogDir != "" {
		format = 2
	}
	if m.SharedSnapshots {
		format = 3
	}
	b, err := json.MarshalIndent(markerFile{
		Format:      format,
		ClusterID:   m.ClusterID,
		NodeID:      m.NodeID,
		LogStore:    m.LogStore,
		LogDir:      m.LogDir,
		Guard:       m.Guard,
		Incarnation: fmt.Sprintf("%016x", m.Incarnation),
		Member:      m.Member,
		Joining:     m.Joining,

		SharedSnapshots: m.SharedSnapshots,
	}, "", "  ")
	if err != nil {
		panic(err) // strings, a number and a bool always marshal
	}
	return append(b, '\n')
}

// decodeMarker rejects anything that it does not understand, because the marker decides whether a
// directory's votes and log belong to this node.
func decodeMarker(b []byte) (Marker, error) {
	var head struct {
		Format int `json:"format"`
	}
	if err := json.Unmarshal(b, &head); err != nil {
		return Marker{}, err
	}
	if head.Format > Format {
		return Marker{}, fmt.Errorf("format %d, this program knows %d: %w", head.Format, Format, ErrNewerFormat)
	}
	var f markerFile
	d := json.NewDecoder(bytes.NewReader(b))
	d.DisallowUnknownFields()
	if err := d.Decode(&f); err != nil {
		return Marker{}, err
	}
	if _, err := d.Token(); !errors.Is(err, io.EOF) {
		return Marker{}, errors.New("unexpected data after the JSON object")
	}
	return f.marker()
}

func (f markerFile) marker() (Marker, error) {
	inc, err := strconv.ParseUint(f.Incarnation, 16, 64)
	switch {
	case f.Format < 1:
		return Marker{}, errors.New("format is missing")
	case f.NodeID == "":
		return Marker{}, errors.New("node_id is missing")
	case f.LogStore == "":
		return Marker{}, errors.New("log_store is missing")
	case f.LogDir != "" && !copyDirName().MatchString(f.LogDir):
		return Marker{}, fmt.Errorf("log_dir is %q, not log and a number", f.LogDir)
	case f.LogDir != "" && f.Format < 2:
		return Marker{}, errors.New("log_dir in a marker of format 1")
	case f.SharedSnapshots && f.Format < 3:
		return Marker{}, fmt.Errorf("shared_snapshots in a marker of format %d", f.Format)
	case !knownGuard(f.Guard):
		return Marker{}, fmt.Errorf("guard is %q, not on, strict or off", f.Guard)
	case err != nil || inc == 0 || len(f.Incarnation) != 16:
		return Marker{}, fmt.Errorf("incarnation is %q, not 16 hexadecimal digits", f.Incarnation)
	case f.Member && f.ClusterID == "":
		return Marker{}, errors.New("member of a cluster without cluster_id")
	case f.Member && f.Joining:
		return Marker{}, errors.New("member of a cluster and still joining it")
	}
	return Marker{
		ClusterID:   f.ClusterID,
		NodeID:      f.NodeID,
		LogStore:    f.LogStore,
		LogDir:      f.LogDir,
		Guard:       f.Guard,
		Incarnation: inc,
		Member:      f.Member,
		Joining:     f.Joining,

		SharedSnapshots: f.SharedSnapshots,
	}, nil
}

func knownGuard(g string) bool { return g == "on" || g == "strict" || g == "off" }

// copyDirName matches the name of a log directory that a migration created.
var copyDirName = lazyregexp.New(`^log\.[1-9][0-9]{0,8}$`)

func (m Marker) logDir() string { return cmp.Or(m.LogDir, logName) }
