package report

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
)

// Figure counts the attempts of one kind that had one outcome. A long test appends figures
// as it runs, so it can be stopped at any time.
type Figure struct {
	What    string `json:"what"`
	On      string `json:"on"`
	Outcome string `json:"outcome"`
	N       int    `json:"n"`
}

// FiguresEnv is the environment variable that names the file to which tests append their
// figures. The tests of package logstoretest use it too.
const FiguresEnv = "KEYVAL_FIGURES"

// AddFigures appends figures to a file. Several processes may call it concurrently.
func AddFigures(file string, all []Figure) error {
	var lines bytes.Buffer
	for _, f := range all {
		if err := json.NewEncoder(&lines).Encode(f); err != nil {
			return err
		}
	}
	f, err := os.OpenFile(file, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		return err
	}
	_, err = f.Write(lines.Bytes())
	return errors.Join(err, f.Close())
}

// ReadFigures returns the total for each kind of figure in a file. A missing file is not
// an error.
func ReadFigures(file string) (map[Figure]int, error) {
	b, err := os.ReadFile(file)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	sums := make(map[Figure]int)
	for number, line := range bytes.SplitAfter(b, []byte("\n")) {
		if !bytes.HasSuffix(line, []byte("\n")) {
			break // an incomplete last line
		}
		var f Figure
		if err := json.Unmarshal(line, &f); err != nil {
			return nil, fmt.Errorf("%s, line %d: %w", file, number+1, err)
		}
		n := f.N
		f.N = 0
		sums[f] += n
	}
	return sums, nil
}
