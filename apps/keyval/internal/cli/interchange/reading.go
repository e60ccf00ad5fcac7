package interchange

// This file selects the parser of a file.

import (
	"bytes"
	"path/filepath"
	"slices"
	"strings"

	"github.com/forkbikash/keyval/apps/keyval/internal/base/lazyregexp"
)

// A reading is a parser for one format.
type reading struct {
	what       func() string // description for the user
	uniqueKeys bool          // whether the Reader rejects duplicate keys
	isJSON     bool          // the text shows where it ends
	read       func(in *input, n *notes, item func(Item, int) error) error
}

func named(what string) func() string { return func() string { return what } }

// extensions has the format of each file extension. FormatAuto stands for any kind of JSON.
var extensions = map[string]Format{
	".json": FormatAuto, ".jsonl": FormatAuto, ".ndjson": FormatAuto, ".jsonc": FormatAuto,
	".yaml": FormatYAML, ".yml": FormatYAML, ".csv": FormatCSV, ".tsv": FormatTSV,
	".env": FormatEnv, ".properties": FormatProperties,
}

var (
	// beginsJSON matches the start of an object, an array or a comment, but not a section of INI or TOML.
	beginsJSON = lazyregexp.New(`^(?:\{|\[[^[\pL]|/[/*])`)
	// beginsObject matches the start of a JSON object, alone or in an array.
	beginsObject = lazyregexp.New(`^(?:\[\s*)?\{\s*"`)
)

// formatOfFile returns the format that a file's name selects, provided that its text can have it.
func formatOfFile(file string, begin []byte) (Format, error) {
	name := strings.TrimSuffix(strings.TrimSuffix(strings.ToLower(filepath.Base(file)), ".gz"), ".zst")
	format, known := extensions[filepath.Ext(name)]
	if !known && strings.HasPrefix(name, ".env") {
		format, known = FormatEnv, true
	}
	switch {
	case slices.Contains([]string{".ini", ".toml", ".tfvars", ".tf", ".hcl"}, filepath.Ext(name)) && !beginsObject().Match(begin):
		return "", refusef(0, "INI, TOML and HCL are not supported: convert the file to JSON or YAML, or %s", storeWhole)
	case !known && !beginsJSON().Match(begin):
		return "", refusef(0, "the text is not JSON, and no file extension tells its format: use -format with yaml, csv, tsv, env, properties or redis, or %s", storeWhole)
	case !known, format == FormatAuto:
		return FormatAuto, nil
	case format == FormatYAML && !bytes.HasPrefix(begin, []byte(`{"key":`)): // an object is valid YAML, but an export means something else
	case beginsObject().Match(begin):
		return "", refusef(0, "the text looks like JSON, but the file's name says %s: use -format keyval for an export, -format json for an object, or -format %[1]s", format)
	}
	return format, nil
}

// readingOf returns the parser for the format that o selects.
func readingOf(in *input, o Options) (reading, error) {
	format, known, err := splitFormat(o.Format)
	if err != nil {
		return reading{}, refusef(0, "-format: %v", err)
	}
	sample, err := in.Peek(sampleSize)
	if ignoreEOF(err) != nil {
		return reading{}, err
	}
	begin := bytes.TrimLeft(sample, " \t\r\n")
	switch {
	case len(begin) == 0 && len(sample) < sampleSize:
		return reading{}, refusef(0, "the input is empty: check the command that wrote it")
	case bytes.HasPrefix(begin, []byte("```")):
		return reading{}, refusef(1, "the text is wrapped in ``` lines: remove them")
	case format == FormatAuto:
		if format, err = formatOfFile(o.Name, begin); err != nil {
			return reading{}, err
		}
	}
	r := reading{uniqueKeys: true}
	switch format {
	case FormatCSV, FormatTSV:
		return tableReading(format, known, sample)
	case FormatProperties:
		r.what, r.read = named("Java properties"), readProperties
	case FormatRedis:
		r.what, r.read = named("redis-cli --csv output, alternating names and values"), readRedis
	case FormatYAML:
		r.what = named("YAML")
		r.read = func(in *input, n *notes, item func(Item, int) error) error { return readYAML(in, known.index, n, item) }
	case FormatEnv:
		r.what = named(".env, NAME=VALUE")
		r.read = func(in *input, n *notes, item func(Item, int) error) error {
			return (&envReader{in: in, notes: n, literal: known.literal}).read(item)
		}
		if known.unquoted {
			r.what, r.read = named("NAME=VALUE without quotes"), readUnquoted
		}
	default:
		d := &document{asked: format, format: format, index: known.index}
		r.what, r.uniqueKeys, r.isJSON = d.String, false, true
		r.read = func(in *input, n *notes, item func(Item, int) error) error {
			d.in, d.notes, d.item = newJSONInput(withoutComments(in)), n, item
			return d.read()
		}
	}
	return r, nil
}
