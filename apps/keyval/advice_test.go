package main

import (
	"go/scanner"
	"go/token"
	"io/fs"
	"os"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// destructiveAdvice matches the ways to tell an operator to get rid of a data directory.
var destructiveAdvice = regexp.MustCompile(`(?i)` + strings.Join([]string{
	`\b(empty|emptying|wipe|wiping|delete|remove|erase|clear|discard) (its|their|your|the|this|that|all|each)( \S+){0,3}? (data director(y|ies)|volumes?|PVCs?)\b`,
	`\b(empty|emptying|wipe|wiping|delete|remove|erase|clear|discard) (its|their|your|the|this|that) ((node|member)'s )?(director(y|ies)|disks?)\b`,
	`\b(empty|wipe|erase) (DIR\b|%(\[\d\])?s\b[^:])`,
	`\b(with|use|give it|needs?) (an? )?(empty|emptied|wiped|fresh|clean|blank) (data )?(director(y|ies)|volumes?|disks?)\b`,
	`\bdirectory\b[^.]*\bwith an empty one\b`,
	`\brm -\w*r\w* +(~/node|/var/lib/keyval(/|\s|$)|(?-i:DIR)\b)`,
	`\bdelete (pvc|persistentvolumeclaim)\b`,
}, "|"))

// harmlessAdvice lists, by file, the lines that match although they put no write at risk.
var harmlessAdvice = map[string][]string{
	"CONTRIBUTING.md":              {"To count only new runs"},
	"deploy/package/postremove.sh": {"rm -rf /var/lib/keyval"},                   // apt purge, which promises that
	"docs/helm.md":                 {"kubectl delete pvc -l app.kubernetes.io/"}, // uninstalling
	"docs/kubernetes.md": {
		"  kubectl delete pvc data-keyval-",        // indented after a command that needs a quorum
		"kubectl delete pvc -l app.kubernetes.io/", // uninstalling
	},
}

// A data directory may hold the last copy of a write, and the author of a message cannot know when it
// does. keyval rejoin finds out, and deletes nothing.
func TestNoAdviceDestroysADataDirectory(t *testing.T) {
	repo := os.DirFS("../..")
	err := fs.WalkDir(repo, ".", func(name string, d fs.DirEntry, err error) error {
		if err != nil || name == "." {
			return err
		}
		if d.IsDir() {
			if slices.Contains([]string{"bin", "dist", "testdata", "node_modules"}, d.Name()) || d.Name()[0] == '.' {
				return fs.SkipDir
			}
			return nil
		}
		if !isUserFacing(name) {
			return nil
		}
		src, err := fs.ReadFile(repo, name)
		texts := strings.Split(string(src), "\n")
		if path.Ext(name) == ".go" {
			texts = stringLiterals(src)
		}
		for _, text := range texts {
			harmless := slices.ContainsFunc(harmlessAdvice[name], func(s string) bool { return strings.Contains(text, s) })
			if found := destructiveAdvice.FindString(text); found != "" && !harmless {
				t.Errorf("%s says %q: advise keyval rejoin DIR instead, in\n%s", name, found, text)
			}
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}

func isUserFacing(name string) bool {
	return !strings.HasSuffix(name, "_test.go") &&
		slices.Contains([]string{".go", ".md", ".js", ".json", ".yaml", ".yml", ".sh", ".service", ".env"}, path.Ext(name))
}

// stringLiterals returns the strings in Go source. It joins those that are concatenated.
func stringLiterals(src []byte) (all []string) {
	var s scanner.Scanner
	s.Init(token.NewFileSet().AddFile("", -1, len(src)), src, nil, 0)
	for before, last := token.ILLEGAL, token.ILLEGAL; last != token.EOF; {
		_, tok, literal := s.Scan()
		if tok == token.STRING {
			if before != token.STRING || last != token.ADD {
				all = append(all, "")
			}
			text, _ := strconv.Unquote(literal) // the compiler has checked it
			all[len(all)-1] += strings.ReplaceAll(text, "\n", " ")
		}
		before, last = last, tok
	}
	return all
}

func TestDestructiveAdviceIsRecognized(t *testing.T) {
	for src, want := range map[string]bool{
		`"stop it, empty its data directory and let it join again"`: true,
		`"give it an empty " + "data directory to join again"`:      true,
		`"add the others with empty directories"`:                   true,
		`"wipe the node's disk"`:                                    true,
		`"delete the StatefulSet and all volumes"`:                  true,
		`"run rm -rf /var/lib/keyval"`:                              true,
		`"delete member/etcd in its data directory"`:                false,
		`"its data directory was deleted"`:                          false,
		`// empty its data directory`:                               false,
	} {
		if got := slices.ContainsFunc(stringLiterals([]byte(src)), destructiveAdvice.MatchString); got != want {
			t.Errorf("%s: got %v, want %v", src, got, want)
		}
	}
}
