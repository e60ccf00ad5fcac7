package interchange

import (
	"bytes"
	"cmp"
	"errors"
	"io"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/forkbikash/keyval/client/api/strictjson"
)

// A reading is a parser for one format.
type reading struct {
	format     string        // the value of -format that selects it
	what       func() string // description for the user
	uniqueKeys bool          // whether the Reader rejects duplicate keys
	read       func(in *input, n *notes, item func(Item, int) error) error
}

func named(what string) func() string { return func() string { return what } }

// section matches an INI or TOML section header. JSON never has a bare word in brackets at the end
// of a line.
var section = regexp.MustCompile(`^\[+[A-Za-z_][^\]\r\n]*\]+[ \t]*[\r\n#;]`)

// leadingComments matches the comments and blank lines at the start of a .env, INI or TOML file.
var leadingComments = regexp.MustCompile(`^(?:\s|[#;][^\r\n]*)*`)

// beginsJSON matches the start of an object, an array or a block comment, after any line comments.
var beginsJSON = regexp.MustCompile(`^(?://[^\r\n]*[\r\n]\s*)*(?:[{[]|/\*)`)

// redisScreen matches the start of redis-cli's terminal output for a list or a hash.
var redisScreen = regexp.MustCompile(`^1[)#] +["(]`)

// redisError matches the entire output of redis-cli --csv for an error.
var redisError = regexp.MustCompile(`^ERROR,"(?:[^"\\\r\n]|\\.)*"[ \t\r\n]*$`)

// redisCommand is the command whose output [readRedis] reads.
const redisCommand = "redis-cli --csv HGETALL NAME"

// recognise detects the format from the start of in. It fails unless exactly one fits.
func recognise(in *input, o Options) (reading, error) {
	name, known, err := splitFormat(o.Format)
	if err != nil {
		return reading{}, refusef(0, "-format: %v", err)
	}
	sample, err := in.Peek(sampleSize)
	if ignoreEOF(err) != nil {
		return reading{}, err
	}
	begin := bytes.TrimLeft(sample, " \t\r\n")
	comments := len(leadingComments.Find(sample))
	ext := filepath.Ext(plainName(o.Name))
	isTable, isHCL := ext == ".csv" || ext == ".tsv", slices.Contains([]string{".tfvars", ".hcl", ".tf"}, ext)
	empty := len(begin) == 0 || name == FormatAuto && hasEnvName(o.Name) && comments == len(sample)
	switch {
	case name == FormatProperties, name == FormatAuto && strings.HasSuffix(plainName(o.Name), ".properties"):
		return reading{
			format: string(FormatProperties), what: named("Java properties"), uniqueKeys: true,
			read: func(in *input, _ *notes, item func(Item, int) error) error { return readProperties(in, item) },
		}, nil
	case empty && len(sample) < sampleSize:
		return reading{what: named("an empty file"), uniqueKeys: true, read: func(*input, *notes, func(Item, int) error) error { return nil }}, nil
	case bytes.HasPrefix(begin, []byte("```")):
		return reading{}, refusef(1, "the text is wrapped in ``` lines: remove them")
	case known.unquoted:
		return reading{format: string(formatUnquoted), what: named("NAME=VALUE without quotes"), uniqueKeys: true, read: readUnquoted}, nil
	case isHCL && (name == FormatAuto || name == FormatEnv) && !bytes.HasPrefix(begin, []byte("{")):
		return hclReading(known), nil
	case name == FormatAuto && (section.Match(sample[comments:]) || ext == ".toml" && bytes.HasPrefix(sample[comments:], []byte("["))):
		return reading{}, unsupportedSection(strictjson.Line(sample, comments))
	case (name == FormatAuto || name == FormatRedis) && redisScreen.Match(begin):
		return reading{}, refusef(1, "this is redis-cli's terminal output: import the output of %s instead", redisCommand)
	case name == FormatAuto && redisError.Match(begin):
		return reading{}, refusef(1, "this is a Redis error, not data")
	case name == FormatYAML, name == FormatAuto && hasYAMLName(o.Name) && isYAMLFlow(begin):
		return yamlReading(known), nil
	case slices.Contains([]Format{FormatJSON, FormatKeyval, FormatEtcd, FormatConsul}, name),
		name == FormatAuto && beginsJSON.Match(begin) && (begin[0] != '/' || !isTable),
		name == FormatAuto && ext == ".json" && bytes.HasPrefix(begin, []byte("//")):
		return jsonReading(name, known), nil
	case name == FormatAuto && isYAML(o.Name, sample):
		if isTable {
			return reading{}, refusef(0, "the format is ambiguous: use -format %s or -format yaml", ext[1:])
		}
		return yamlReading(known), nil
	}
	// A line that is refused as a variable must not turn into a row of a table.
	if name == FormatAuto && !isTable && (hasEnvName(o.Name) || isRefusedEnv(sample)) && ext != ".ini" && ext != ".toml" {
		return envReading(known), nil
	}
	found, err := choose(attempts(name, known, sample), name, o.Name)
	if name == FormatAuto && (ext == ".ini" || ext == ".toml") {
		return readingOfINI(found, err)
	}
	return found, err
}

// convertFile is the remedy for INI, TOML and HCL.
const convertFile = "convert the file to JSON or YAML, or " + storeWhole + ", which a program can read at the URL /key/KEY?raw"

func unsupportedSection(line int) error {
	return refusef(line, "INI and TOML sections are not supported: %s", convertFile)
}

// readingOfINI adds a warning to what [choose] has returned for an INI or TOML file without sections.
func readingOfINI(r reading, err error) (reading, error) {
	if err != nil {
		return r, refusef(0, "INI and TOML are not supported: %s; for another format, use -format", convertFile)
	}
	read := r.read
	r.read = func(in *input, n *notes, item func(Item, int) error) error {
		n.add("warning: INI and TOML are not supported, and their comments and quotes may be misread: check the values, or convert the file to JSON or YAML")
		err := read(in, n, item)
		if wrong, ok := errors.AsType[*Error](err); ok && !strings.HasSuffix(wrong.Reason, convertFile) {
			return refusef(wrong.Line, "%s; if this is INI or TOML, %s", wrong.Reason, convertFile)
		}
		return err
	}
	return r, nil
}

// hclReading reads a file such as terraform.tfvars. It accepts only assignments that a .env file could
// also have.
func hclReading(known hints) reading {
	r := envReading(known)
	read := r.read
	r.read = func(in *input, n *notes, item func(Item, int) error) error {
		err := read(withoutComments(in, true), n, item)
		if wrong, ok := errors.AsType[*Error](err); ok {
			return refusef(wrong.Line, "%s; HCL is read as NAME=VALUE lines, so otherwise %s", wrong.Reason, convertFile)
		}
		return err
	}
	return r
}

func envReading(known hints) reading {
	return reading{
		format: string(FormatEnv), what: named(".env, NAME=VALUE"), uniqueKeys: true,
		read: func(in *input, n *notes, item func(Item, int) error) error {
			return (&envReader{in: in, notes: n, literal: known.literal}).read(item)
		},
	}
}

func yamlReading(known hints) reading {
	return reading{
		format: string(FormatYAML), what: named("YAML"), uniqueKeys: true,
		read: func(in *input, n *notes, item func(Item, int) error) error { return readYAML(in, known.index, n, item) },
	}
}

func jsonReading(f Format, known hints) reading {
	d := &document{asked: f, format: f, index: known.index}
	return reading{
		format: string(f),
		what:   d.String,
		read: func(in *input, n *notes, item func(Item, int) error) error {
			d.in, d.notes, d.item = jsonInput{withoutComments(in, false)}, n, item
			return d.read()
		},
	}
}

// attempts tries the formats other than JSON on the sample.
func attempts(name Format, known hints, sample []byte) (all []attempt) {
	if slices.Contains([]Format{FormatAuto, FormatCSV, FormatTSV}, name) {
		for _, separator := range []byte{',', ';', '\t'} {
			if known.separator == 0 || known.separator == separator {
				all = append(all, tryTable(separator, known, sample))
			}
		}
	}
	if name == FormatAuto || name == FormatEnv {
		begins, quoted := beginsEnv(sample)
		a := try(envReading(known), sample, name == FormatEnv || begins)
		if quoted && a.err == nil {
			return []attempt{a}
		}
		all = append(all, a)
	}
	if name == FormatAuto || name == FormatRedis {
		r := reading{
			format: string(FormatRedis), what: named("redis-cli --csv output, alternating names and values"), uniqueKeys: true,
			read: func(in *input, _ *notes, item func(Item, int) error) error { return readRedis(in, item) },
		}
		all = append(all, try(r, sample, name == FormatRedis || bytes.HasPrefix(bytes.TrimSpace(sample), []byte{'"'})))
	}
	return all
}

// choose returns the only attempt that fits. Attempts that yield the same items count as one.
func choose(all []attempt, name Format, file string) (reading, error) {
	var fit, perfect []attempt
	for _, a := range all {
		if !a.fits {
			continue
		}
		if fit = append(fit, a); a.err == nil && !slices.ContainsFunc(perfect, a.same) {
			perfect = append(perfect, a)
		}
	}
	if len(perfect) == 0 {
		perfect = fit // its parser will report the invalid line
	}
	if named := slices.DeleteFunc(slices.Clone(perfect), func(a attempt) bool { return !a.matchesExtension(file) }); len(named) == 1 {
		perfect = named
	}
	switch len(perfect) {
	case 0:
		return reading{}, unrecognised(all, name, file)
	case 1:
		a := perfect[0]
		if slices.ContainsFunc(all, func(b attempt) bool { return b.splitsKey(a) }) {
			return reading{}, refusef(0, "%v; if %s is a key, use -format %s", unrecognised(all, name, file), shortened(a.key), a.format)
		}
		if a.question != "" {
			return reading{}, refusef(0, "%s: use -format %s:header or %s:no-header", a.question, a.base(), a.base())
		}
		return a.reading, nil
	}
	var ways []string
	for _, a := range perfect {
		ways = append(ways, "-format "+a.format)
	}
	return reading{}, refusef(0, "the format is ambiguous: use %s", joined(ways, " or "))
}

// unrecognised returns the error of the closest attempt.
func unrecognised(all []attempt, name Format, file string) error {
	for _, a := range all {
		if errors.Is(a.err, errValuesFirst) {
			return refusef(0, "%v", a.err)
		}
	}
	for _, a := range all {
		if a.err != nil && (a.near || name != FormatAuto || a.matchesExtension(file)) {
			return refusef(0, "as %s: %v", a.what(), a.err)
		}
	}
	return refusef(0, "unrecognized format: expected keyval's JSON lines, JSON, YAML, CSV, TSV, .env, an etcd or Consul export, or the output of %s; you can also %s", redisCommand, storeWhole)
}

// An attempt is the result of trying a format on a sample from the start of a file.
type attempt struct {
	reading
	fits     bool   // the file has this format; err may concern one of its lines
	near     bool   // it almost does, and err says what is missing
	question string // an ambiguity that the user must resolve first
	between  string // a table's separator
	key      string // the first key of a table without a header, unless it is quoted
	items    []Item
	err      error
}

// errSampleEnd marks the end of a sample when the file continues.
var errSampleEnd = errors.New("the sample ends here")

func sampled(sample []byte) *input {
	r := io.Reader(bytes.NewReader(sample))
	if len(sample) == sampleSize {
		r = io.MultiReader(r, sampleEnd{})
	}
	return newInput(r)
}

type sampleEnd struct{}

func (sampleEnd) Read([]byte) (int, error) { return 0, errSampleEnd }

// try parses the sample with r, if fits is true.
func try(r reading, sample []byte, fits bool) attempt {
	a := attempt{reading: r, fits: fits}
	if !fits {
		return a
	}
	a.err = r.read(sampled(sample), new(notes), func(item Item, _ int) error {
		a.items = append(a.items, item)
		return nil
	})
	if errors.Is(a.err, errSampleEnd) {
		a.err = nil
	}
	return a
}

func tryTable(separator byte, known hints, sample []byte) attempt {
	t := &table{separator: separator}
	r := reading{format: map[byte]string{',': "csv:comma", ';': "csv:semicolon", '\t': "tsv"}[separator], what: t.String, uniqueKeys: true, read: t.read}
	rows, wrong := sampleRows(separator, sample)
	question, err := t.layout(rows, known)
	if err != nil {
		return attempt{reading: r, err: cmp.Or(wrong, err), near: errors.As(err, new(columnsError)), between: string(separator)}
	}
	a := try(r, sample, true)
	a.question = question
	if !t.header && !rows[t.first][0].quoted {
		a.key = rows[t.first][0].text
	}
	return a
}

func sampleRows(separator byte, sample []byte) (rows [][]cell, err error) {
	in := cellInput{sampled(sample), separator}
	for {
		row, _, err := in.row()
		switch {
		case errors.Is(err, errSampleEnd) && len(rows) == 0: // the first row is longer than the sample
			return [][]cell{append(row, cell{quoted: true})}, nil
		case errors.Is(err, errSampleEnd):
			return rows, nil
		case err != nil || row == nil:
			return rows, err
		}
		rows = append(rows, row)
	}
}

// splitsKey reports whether a is a table with too many columns whose separator b treats as part of
// a key.
func (a attempt) splitsKey(b attempt) bool {
	return a.near && a.between != "" && strings.Contains(b.key, a.between)
}

// same reports whether two attempts found the same items. Attempts without items never count as the
// same.
func (a attempt) same(b attempt) bool {
	return len(a.items) > 0 && slices.EqualFunc(a.items, b.items, func(x, y Item) bool { return x.Key == y.Key && bytes.Equal(x.Value, y.Value) })
}

// base returns the format's name without its options.
func (a attempt) base() string {
	base, _, _ := strings.Cut(a.format, ":")
	return base
}

// matchesExtension reports whether the file's name is typical of the format.
func (a attempt) matchesExtension(file string) bool {
	return strings.HasSuffix(plainName(file), "."+a.base()) || a.format == string(FormatEnv) && hasEnvName(file)
}

func hasEnvName(file string) bool {
	name := plainName(file)
	return strings.HasPrefix(name, ".env") || strings.HasSuffix(name, ".env")
}

// plainName returns a file's name in lower case, without the suffix of its compression.
func plainName(file string) string {
	return strings.TrimSuffix(strings.TrimSuffix(strings.ToLower(filepath.Base(file)), ".gz"), ".zst")
}

var assignment = regexp.MustCompile(`^(export[ \t]+)?[A-Za-z_][A-Za-z0-9_.-]*[ \t]*=[ \t]*(['"])?`)

// excelSeparator matches the line that Excel puts above a table, which is not a variable
// assignment.
var excelSeparator = regexp.MustCompile(`^sep=[,;\t]?$`)

// isRefusedEnv reports whether a sample begins with a quoted variable or has only variables and comments, and
// yet cannot be read.
func isRefusedEnv(sample []byte) bool {
	_, quoted := beginsEnv(sample)
	for line := range bytes.FieldsFuncSeq(sample, func(r rune) bool { return r == '\n' || r == '\r' }) {
		if line = bytes.TrimSpace(line); !quoted && len(line) > 0 && line[0] != '#' && !assignment.Match(line) {
			return false
		}
	}
	return try(envReading(hints{}), sample, true).err != nil
}

// beginsEnv reports whether the first line that is not a comment assigns a variable, and whether
// the value is quoted, which rules out a table.
func beginsEnv(sample []byte) (begins, quoted bool) {
	for line := range bytes.FieldsFuncSeq(sample, func(r rune) bool { return r == '\n' || r == '\r' }) {
		if line = bytes.TrimSpace(line); len(line) > 0 && line[0] != '#' {
			found := assignment.FindSubmatch(line)
			return found != nil && !excelSeparator.Match(line), found != nil && found[2] != nil
		}
	}
	return false, false
}
