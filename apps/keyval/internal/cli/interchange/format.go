package interchange

import (
	"fmt"
	"slices"
	"strings"
)

// A Format is a file format for keys and values. Some formats can be followed by a colon and
// options, as in "csv:no-header,semicolon", "env:unquoted" and "yaml:index".
type Format string

// The formats.
const (
	FormatAuto   Format = "auto"   // when reading: what the file's name says, or else any kind of JSON
	FormatKeyval Format = "keyval" // JSON objects with "key" and "value": keyval's lines, an array, or answers of GET /keys
	FormatJSON   Format = "json"   // a JSON object of keys and values
	FormatYAML   Format = "yaml"   // a YAML mapping of keys and values
	FormatCSV    Format = "csv"
	FormatTSV    Format = "tsv"
	FormatEnv    Format = "env"    // NAME=VALUE
	FormatEtcd   Format = "etcd"   // etcdctl get -w json
	FormatConsul Format = "consul" // consul kv export
	FormatRedis  Format = "redis"  // redis-cli --csv HGETALL

	// FormatProperties is the format of java.util.Properties.
	FormatProperties Format = "properties"

	formatUnquoted = FormatEnv + ":unquoted"
)

// Readable returns the formats that [NewReader] accepts.
func Readable() []Format {
	return []Format{FormatAuto, FormatKeyval, FormatJSON, FormatCSV, FormatTSV, FormatEnv, FormatEtcd, FormatConsul, FormatRedis, FormatProperties, FormatYAML}
}

// Writable returns the formats that [NewWriter] accepts.
func Writable() []Format {
	return []Format{FormatKeyval, FormatJSON, FormatCSV, FormatTSV, FormatEnv, FormatConsul, formatUnquoted}
}

// hints are the options of a format.
type hints struct {
	separator byte // 0 if it is not known
	header    hint
	trim      hint // strip spaces around cells
	literal   bool // for env: $ has no special meaning
	unquoted  bool // for env: nothing has a special meaning
	index     bool // for json and yaml: lists yield a key for each element
}

type hint int

const (
	unknown hint = iota
	yes
	no
)

var separators = map[string]byte{"comma": ',', "semicolon": ';', "tab": '\t'}

// CheckReadable returns an error if [NewReader] does not accept f.
func CheckReadable(f Format) error {
	_, _, err := splitFormat(f)
	return err
}

func splitFormat(f Format) (name Format, known hints, err error) {
	text, words, given := strings.Cut(string(f), ":")
	name = Format(text)
	if name == "" {
		name = FormatAuto
	}
	if !slices.Contains(Readable(), name) {
		return "", known, fmt.Errorf("must be one of %s", joined(Readable(), ", "))
	}
	if name == FormatTSV {
		known.separator = '\t'
	}
	if !given {
		return name, known, nil
	}
	if name == FormatEnv {
		if known.literal, known.unquoted = words == "literal", words == "unquoted"; !known.literal && !known.unquoted {
			return "", known, fmt.Errorf("unknown option %q: env takes literal or unquoted", words)
		}
		return name, known, nil
	}
	if name == FormatJSON || name == FormatYAML {
		if known.index = words == "index"; !known.index {
			return "", known, fmt.Errorf("unknown option %q: %s takes only index", words, name)
		}
		return name, known, nil
	}
	if name != FormatCSV && name != FormatTSV {
		return "", known, fmt.Errorf("the format %s takes no options", name)
	}
	for word := range strings.SplitSeq(words, ",") {
		switch word {
		case "header":
			known.header = yes
		case "no-header":
			known.header = no
		case "trim":
			known.trim = yes
		case "keep-spaces":
			known.trim = no
		default:
			separator, ok := separators[word]
			if !ok || name == FormatTSV {
				return "", known, fmt.Errorf("unknown option %q: %s takes header or no-header, trim or keep-spaces, and for csv comma, semicolon or tab", word, name)
			}
			known.separator = separator
		}
	}
	return name, known, nil
}

func joined[S ~string](words []S, by string) string {
	texts := make([]string, len(words))
	for i, w := range words {
		texts[i] = string(w)
	}
	return strings.Join(texts, by)
}
