package cmdline

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/forkbikash/keyval/apps/keyval/internal/base/lazyregexp"
	"github.com/forkbikash/keyval/core/httpapi"
	"github.com/forkbikash/keyval/core/node"
	"github.com/forkbikash/keyval/storage/bytesize"
)

// The functions in this file return parsers for a [Setting]. Their errors are printed after the
// flag's name and value, and say what is expected.

// Text parses any string that check accepts.
func Text(to *string, check func(string) error) func(string) error {
	return func(s string) error {
		*to = s
		return check(s)
	}
}

// AnyText is a check that accepts any string, as for a key.
func AnyText(string) error { return nil }

// CheckFile checks that s is a usable file name.
func CheckFile(s string) error {
	if s == "" || strings.ContainsFunc(s, unicode.IsControl) {
		return errors.New("expected a file name")
	}
	return nil
}

// Bool parses true or false.
func Bool(to *bool) func(string) error {
	return func(s string) (err error) {
		if *to, err = strconv.ParseBool(s); err != nil {
			return errors.New("must be true or false")
		}
		return nil
	}
}

// OneOf parses one of the allowed words.
func OneOf[S ~string](to *S, allowed ...S) func(string) error {
	return func(s string) error {
		if slices.Contains(allowed, S(s)) {
			*to = S(s)
			return nil
		}
		words := Words(allowed)
		return fmt.Errorf("must be one of %s%s", strings.Join(words, ", "), DidYouMean(s, words))
	}
}

// Words converts string constants to strings.
func Words[S ~string](constants []S) []string {
	texts := make([]string, len(constants))
	for i, c := range constants {
		texts[i] = string(c)
	}
	return texts
}

// leadingDays matches the days in a duration such as 90d or 1d12h.
var leadingDays = lazyregexp.New(`^\d+(\.\d+)?d`)

// Time parses a duration with units up to days, or a whole number of seconds.
func Time(s string) (time.Duration, error) {
	inHours := leadingDays().ReplaceAllStringFunc(s, func(days string) string {
		n, _ := strconv.ParseFloat(strings.TrimSuffix(days, "d"), 64) // infinite after an error, which is refused below
		return strconv.FormatFloat(24*n, 'f', 9, 64) + "h"
	})
	if d, err := time.ParseDuration(inHours); err == nil {
		return d, nil
	}
	const most = uint64(math.MaxInt64 / time.Second)
	n, err := strconv.ParseUint(s, 10, 64)
	if err != nil && (s == "" || strings.Trim(s, "0123456789") != "") {
		return 0, errors.New("expected a number and a unit, such as 500ms, 1s or 2m, or whole seconds")
	}
	return time.Duration(min(n, most)) * time.Second, nil
}

// Duration parses a duration, as [Time] does, within the given bounds.
func Duration(to *time.Duration, least, most time.Duration) func(string) error {
	return func(s string) error {
		d, err := Time(s)
		if err != nil {
			return err
		}
		if d < least || d > most {
			return fmt.Errorf("must be from %v to %v", least, most)
		}
		*to = d
		return nil
	}
}

// DurationOrNone is like [Duration], but also accepts 0.
func DurationOrNone(to *time.Duration, least, most time.Duration) func(string) error {
	parse := Duration(to, least, most)
	return func(s string) error {
		if d, err := Time(s); err == nil && d == 0 {
			*to = 0
			return nil
		}
		if err := parse(s); err != nil {
			return fmt.Errorf("%w, or 0 for none", err)
		}
		return nil
	}
}

// Count parses a whole number.
func Count[N int | uint64](to *N, least, most N) func(string) error {
	return func(s string) error {
		n, err := strconv.ParseUint(s, 10, 63)
		if err != nil || N(n) < least || N(n) > most {
			return fmt.Errorf("must be a whole number from %d to %d", least, most)
		}
		*to = N(n)
		return nil
	}
}

// Size parses a number of bytes, with or without a unit.
func Size(to *int64, least, most int64) func(string) error {
	return func(s string) error {
		n, err := bytesize.Parse(s)
		if err != nil {
			return err
		}
		if n < least || n > most {
			return fmt.Errorf("must be from %s to %s", bytesize.Exact(least), bytesize.Exact(most))
		}
		*to = n
		return nil
	}
}

// CheckID checks a node ID by the cluster's rules. An ID that starts with a dash is most likely the
// next flag, and the error says so.
func CheckID(id string) error {
	err := httpapi.CheckID(id)
	if err != nil && strings.HasPrefix(id, "-") {
		err = fmt.Errorf("%w: is the flag's value missing?", err)
	}
	return err
}

// ConsistencyLevels returns the words that [Consistency] accepts.
func ConsistencyLevels() []string {
	return []string{node.ReadStale.String(), node.ReadLeader.String(), node.ReadLinearizable.String(), node.ReadStrong.String()}
}

// Consistency parses a read consistency level.
func Consistency(to *node.Consistency) func(string) error {
	return func(s string) (err error) {
		var name string
		if err := OneOf(&name, ConsistencyLevels()...)(s); err != nil {
			return err
		}
		*to, err = node.ParseConsistency(name)
		return err
	}
}

// MaxShown is how many bytes of a key or value are displayed.
const MaxShown = 64

// QuoteTruncated quotes text, truncating it to MaxShown bytes.
func QuoteTruncated[T ~string | ~[]byte](text T) string {
	if len(text) <= MaxShown {
		return strconv.Quote(string(text))
	}
	return fmt.Sprintf("%s... (%d bytes)", strconv.Quote(strings.ToValidUTF8(string(text[:MaxShown]), "")), len(text))
}
