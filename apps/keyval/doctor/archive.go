package doctor

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"io/fs"
	"net/url"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/datadir"
	"github.com/forkbikash/keyval/client/api"
)

// An Archive is what somebody needs who is to help. Everything in it is either written by the
// doctor, or decoded from an answer into fields that are known to have no secrets.
type Archive struct {
	names    []string
	contents map[string][]byte
	missing  []Unknown
}

// archiveHead begins the file that tells what the archive has.
const archiveHead = `This is a diagnostics archive written by keyval debug.

It contains node IDs, addresses and versions, counts, sizes, times and settings.
It contains no keys, values, user names, passwords, tokens or private keys,
neither in plain text nor as hashes.

`

// descriptions are the files that an archive can have, in their order.
var descriptions = []struct{ pattern, has string }{
	{"report.json", "the findings of keyval doctor"},
	{"program.json", "the program that wrote this archive, and its machine"},
	{"cluster.json", "the members"},
	{"settings.json", "the cluster's settings"},
	{"nodes/*/status.json", "each node's status"},
	{"nodes/*/readiness.json", "its readiness checks"},
	{"nodes/*/diagnostics.json", "its connectivity, ports, certificates and memory"},
	{"nodes/*/metrics.txt", "its metrics"},
	{"profiles/*/goroutine.txt", "its goroutine stacks"},
	{"profiles/*/heap.pb.gz", "its heap profile, for go tool pprof"},
	{"directory/marker.json", "which node the data directory belongs to"},
	{"directory/files.txt", "names, sizes and modes of its files"},
}

// NewArchive returns one with what is known of the cluster. The version is that of this program.
func NewArchive(x *Examination, r *Report, version string) (*Archive, error) {
	a := &Archive{contents: make(map[string][]byte), missing: r.Unknown}
	for _, one := range []struct {
		name string
		v    any
	}{{"report.json", r}, {"program.json", program{version, runtime.Version(), runtime.GOOS, runtime.GOARCH, runtime.NumCPU(), time.Now()}}, {"cluster.json", x.Cluster}} {
		if err := a.addJSON(one.name, one.v); err != nil {
			return nil, err
		}
	}
	for _, m := range x.Members {
		if err := a.addMember(m); err != nil {
			return nil, err
		}
	}
	return a, nil
}

func (a *Archive) add(name string, content []byte) {
	if a.contents[name] == nil {
		a.names = append(a.names, name)
	}
	a.contents[name] = content
}

func (a *Archive) addJSON(name string, v any) error {
	text, err := json.MarshalIndent(v, "", "  ")
	if err == nil {
		a.add(name, append(text, '\n'))
	}
	return err
}

// folder is a name for what a node calls itself.
func folder(id string) string {
	return strings.Map(func(r rune) rune {
		if strings.ContainsRune(`/\:`, r) {
			return '_'
		}
		return r
	}, id)
}

func (a *Archive) addMember(m *Member) error {
	at := "nodes/" + folder(m.ID) + "/"
	if m.Status != nil {
		status := *m.Status
		if status.Shadow != nil { // whose examples may be of entries of the log
			shadow := *status.Shadow
			shadow.Examples = nil
			status.Shadow = &shadow
		}
		if err := a.addJSON(at+"status.json", status); err != nil {
			return err
		}
	}
	if m.Readiness != nil {
		if err := a.addJSON(at+"readiness.json", m.Readiness); err != nil {
			return err
		}
	}
	if m.Diagnostics != nil {
		if err := a.addJSON(at+"diagnostics.json", m.Diagnostics); err != nil {
			return err
		}
	}
	if m.Metrics != nil {
		a.add(at+"metrics.txt", m.Metrics)
	}
	return nil
}

// program is what runs here.
type program struct {
	Version string    `json:"version"`
	Go      string    `json:"go"`
	OS      string    `json:"os"`
	Arch    string    `json:"arch"`
	CPUs    int       `json:"cpus"`
	Time    time.Time `json:"time"`
}

// AddSettings asks the first node that answers for what all share.
func (a *Archive) AddSettings(ctx context.Context, ask *Asker, x *Examination) error {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	for _, m := range x.Members {
		if m.Status == nil {
			continue
		}
		settings, err := decode[api.Settings](ask.get(ctx, m.URL, "/settings"))
		if err != nil {
			a.missing = append(a.missing, Unknown{m.ID, "the settings", why(err)})
			continue
		}
		return a.addJSON("settings.json", settings)
	}
	return nil
}

// AddProfiles asks at the address that a node serves its metrics on, as -metrics-addr says. No
// credentials go there.
func (a *Archive) AddProfiles(ctx context.Context, ask *Asker, base string) {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	stranger := &Asker{Transport: ask.Transport}
	at := base
	if u, err := url.Parse(base); err == nil {
		at = u.Host
	}
	// Stacks have the arguments of functions with debug=2, and with debug=1 their names alone.
	for name, path := range map[string]string{"goroutine.txt": "/debug/pprof/goroutine?debug=1", "heap.pb.gz": "/debug/pprof/heap"} {
		got, err := stranger.get(ctx, base, path)
		if err != nil {
			a.missing = append(a.missing, Unknown{at, "its profile " + name, why(err)})
			continue
		}
		a.add("profiles/"+folder(at)+"/"+name, got.body)
	}
}

// AddDirectory notes what files a data directory has.
func (a *Archive) AddDirectory(dir string) error {
	if d, err := datadir.Look(dir); err == nil {
		if err := a.addJSON("directory/marker.json", d.Marker()); err != nil {
			return err
		}
	} else {
		a.missing = append(a.missing, Unknown{ThisMachine, "which node the data directory belongs to", err.Error()})
	}
	var list bytes.Buffer
	table := tabwriter.NewWriter(&list, 0, 0, 2, ' ', 0)
	left := maxFiles
	err := filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		if left--; left < 0 {
			return filepath.SkipAll
		}
		if err != nil {
			return nil //nolint:nilerr // it is gone, or not to be read: the others are
		}
		info, err := e.Info()
		if err != nil {
			return nil //nolint:nilerr // the same
		}
		name, _ := filepath.Rel(dir, path) // it is below dir
		_, err = fmt.Fprintf(table, "%v\t%d\t%s\t%s\n", info.Mode(), info.Size(), info.ModTime().Format(time.RFC3339), name)
		return err
	})
	if err == nil {
		err = table.Flush()
	}
	a.add("directory/files.txt", list.Bytes())
	return err
}

// readme says what the archive has, and what could not be found out.
func (a *Archive) readme() []byte {
	var b bytes.Buffer
	b.WriteString(archiveHead)
	table := tabwriter.NewWriter(&b, 0, 0, 2, ' ', 0)
	for _, d := range descriptions {
		if slices.ContainsFunc(a.names, func(name string) bool { ok, _ := filepath.Match(d.pattern, name); return ok }) {
			_, _ = fmt.Fprintf(table, "%s\t%s\n", d.pattern, d.has) // a buffer has no errors
		}
	}
	_ = table.Flush() // the same
	if len(a.missing) > 0 {
		b.WriteString("\nThis could not be determined:\n\n")
	}
	for _, u := range a.missing {
		fmt.Fprintln(&b, strings.TrimPrefix(u.Node+": "+u.What+": "+u.Why, ": "))
	}
	return b.Bytes()
}

// WriteTo writes the archive as a packed tar, in which the file that says what there is comes first.
func (a *Archive) WriteTo(w io.Writer) (int64, error) {
	counted := &counter{to: w}
	packed := gzip.NewWriter(counted)
	files := tar.NewWriter(packed)
	a.contents["README.txt"] = a.readme()
	now := time.Now()
	for _, name := range append([]string{"README.txt"}, a.names...) {
		content := a.contents[name]
		err := files.WriteHeader(&tar.Header{Name: "keyval-debug/" + name, Mode: int64(os.FileMode(0o600)), Size: int64(len(content)), ModTime: now})
		if err == nil {
			_, err = files.Write(content)
		}
		if err != nil {
			return counted.n, err
		}
	}
	if err := files.Close(); err != nil {
		return counted.n, err
	}
	return counted.n, packed.Close()
}

type counter struct {
	to io.Writer
	n  int64
}

func (c *counter) Write(b []byte) (int, error) {
	n, err := c.to.Write(b)
	c.n += int64(n)
	return n, err
}
