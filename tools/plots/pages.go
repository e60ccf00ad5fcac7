package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
)

// published holds the results that the pages show.
type published struct {
	files  map[string]*results // by file name
	commit commitTable
}

func load(dir string) (p published, err error) {
	names := []string{"commit.txt", steadyFile}
	for _, t := range tables {
		names = append(names, t.from)
	}
	p.files = make(map[string]*results)
	for _, name := range names {
		if p.files[name], err = read(filepath.Join(dir, name)); err != nil {
			return p, err
		}
	}
	p.commit, err = readCommitTable(p.files["commit.txt"].tables["network"])
	return p, err
}

// pages returns the up-to-date text of each page, by its path.
func (p published) pages(root string) (map[string]string, error) {
	tails, err := steadyText(p.files[steadyFile])
	if err != nil {
		return nil, err
	}
	headline, err := p.headline()
	if err != nil {
		return nil, err
	}
	details := map[string]string{"commit.txt": p.commit.text(), steadyFile: tails}
	parts := map[string]map[string]string{
		"README.md":           {"headline": headline},
		"docs/performance.md": details,
	}
	sources := []*results{p.files["commit.txt"], p.files[steadyFile]}
	for _, t := range tables {
		text, err := t.text(p.files[t.from])
		if err != nil {
			return nil, err
		}
		details[t.from], sources = text, append(sources, p.files[t.from])
	}
	details["measured"] = conditions(sources)
	texts := make(map[string]string)
	for page := range parts {
		name := filepath.Join(root, page)
		text, err := fill(name, parts[page])
		if err != nil {
			return nil, err
		}
		texts[name] = text
	}
	return texts, nil
}

// headline returns the README's comparison with etcd, with the medians of the rounds.
func (p published) headline() (string, error) {
	text := "| | etcd | keyval |\n|---|---:|---:|\n"
	for _, h := range []struct {
		from    string
		columns []column
		row
	}{
		{"peers.txt", peers[:2], row{"writes per second from 256 clients, with keyval's HTTP API", selection{"Peers", "op=write nodes=3 clients=256"}, "writes/s"}},
		{"etcd.txt", etcdPeers, row{"writes per second from 64 clients, with etcd's API on both", selection{"Peers", "op=benchmark-put clients=64"}, "writes/s"}},
		{"failover.txt", stores, row{"pause in writes when the leader crashes, ms", failover("crash", 3, 0), "gap-ms"}},
		{"failover.txt", stores, row{"pause in writes when the leader freezes, ms", failover("freeze", 3, 0), "gap-ms"}},
		{"kubernetes.txt", stores, row{"CPU time while Kubernetes starts 600 pods, with TLS, s", selection{"Rollout", "tls=true"}, "CPU-s"}},
		{"kubernetes.txt", stores, row{"memory of a node meanwhile, MB", selection{"Rollout", "tls=true"}, "peak-MB"}},
	} {
		text += "| " + h.label + " |"
		for _, c := range h.columns {
			s := p.files[h.from].cell(h.row, c)
			if len(s) == 0 {
				return "", fmt.Errorf("%s lacks the result %q for %s", h.from, h.label, c.head)
			}
			text += " " + shortNumber(s.median()) + " |"
		}
		text += "\n"
	}
	return text, nil
}

// shortNumber is like number, without zeros at the end of a fraction.
func shortNumber(v float64) string {
	whole, fraction, _ := strings.Cut(number(v), ".")
	return strings.TrimSuffix(whole+"."+strings.TrimRight(fraction, "0"), ".")
}

// fill returns the text of a file with each part between its <!-- NAME --> and <!-- end -->.
func fill(name string, parts map[string]string) (string, error) {
	data, err := os.ReadFile(name)
	if err != nil {
		return "", err
	}
	text := string(data)
	for part, content := range parts {
		begin := "<!-- " + part + " -->\n"
		before, rest, found := strings.Cut(text, begin)
		_, after, ended := strings.Cut(rest, "<!-- end -->\n")
		if !found || !ended {
			return "", fmt.Errorf("%s has no markers for %q", name, part)
		}
		text = before + begin + content + "<!-- end -->\n" + after
	}
	return text, nil
}
