package main

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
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
	parts := map[string]map[string]string{
		"README.md":                        {"commit.txt": p.commit.summary(), "kubernetes": p.kubernetesSummary(), "failover": failoverSummary(p.files["failover.txt"])},
		filepath.Join("docs", performance): {"commit.txt, 1 client": p.commit.text("1"), "commit.txt, 64 clients": p.commit.text("64"), steadyFile: tails},
	}
	sources := map[string][]*results{filepath.Join("docs", performance): {p.files["commit.txt"], p.files[steadyFile]}}
	for _, t := range tables {
		text, err := t.text(p.files[t.from])
		if err != nil {
			return nil, err
		}
		page := filepath.Join("docs", t.page)
		if parts[page] == nil {
			parts[page] = make(map[string]string)
		}
		parts[page][t.from], sources[page] = text, append(sources[page], p.files[t.from])
	}
	for page, all := range sources {
		parts[page]["measured"] = conditions(all)
	}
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

// kubernetesSummary returns the README's paragraph on Kubernetes. It has ratios of medians: one with
// TLS and one without, if both were measured.
func (p published) kubernetesSummary() string {
	plane, nodes := p.files["kubernetes.txt"], p.files["kubernetes-nodes.txt"]
	ratios := func(unit string) string {
		var all []float64
		for _, tls := range plane.values(selection{what: "Rollout"}, "tls") {
			of := func(store string) sample {
				return plane.sample(selection{"Rollout", "tls=" + tls + " store=" + store}, unit)
			}
			all = append(all, of("keyval").median()/of("etcd").median())
		}
		ends := []string{fmt.Sprintf("%.2f", slices.Min(all)), fmt.Sprintf("%.2f", slices.Max(all))}
		return strings.Join(slices.Compact(ends), " to ")
	}
	largest := func(store string) string {
		return number(nodes.sample(selection{"Nodes", "store=" + store}, "nodes").median())
	}
	return fmt.Sprintf("With a real control plane on our machine, it used %s times etcd's CPU and %s times its memory. "+
		"With a simulated API server, it kept up with the requests of %s nodes, and etcd with those of %s.\n",
		ratios("CPU-s"), ratios("peak-MB"), largest("keyval"), largest("etcd"))
}

// failoverSummary returns the README's table of failovers, with the medians of the rounds.
func failoverSummary(f *results) string {
	text := "| time without writes, and failed calls | etcd | keyval |\n|---|---:|---:|\n"
	for _, r := range []row{
		{label: "the leader crashes", selection: failover("crash", 3, 0)},
		{label: "the leader freezes, or its machine dies", selection: failover("freeze", 3, 0)},
		{label: "rolling restart", selection: failover("rolling-restart", 3, 0)},
	} {
		text += "| " + r.label + " |"
		for _, c := range stores {
			s := selection{r.what, r.parts + " " + c.parts}
			if gaps := f.sample(s, "gap-ms"); len(gaps) > 0 {
				text += fmt.Sprintf(" %s ms, %s failed", shortNumber(gaps.median()), shortNumber(f.sample(s, "failed-calls").median()))
			}
			text += " |"
		}
		text += "\n"
	}
	return text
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
