// Package bytesize parses and formats byte sizes such as 64MiB, as used in flags and log
// store settings.
package bytesize

import (
	"errors"
	"math"
	"strconv"
	"strings"
)

var units = []struct {
	name  string
	bytes int64
}{{"TiB", 1 << 40}, {"GiB", 1 << 30}, {"MiB", 1 << 20}, {"KiB", 1 << 10}, {"B", 1}}

// Parse parses a whole number with an optional unit from B to TiB. A value that overflows
// an int64 yields [math.MaxInt64], so that range checks reject it.
func Parse(s string) (int64, error) {
	number, unit := s, int64(1)
	for _, u := range units {
		if digits, ok := strings.CutSuffix(s, u.name); ok {
			number, unit = digits, u.bytes
			break
		}
	}
	n, err := strconv.ParseUint(number, 10, 64)
	switch {
	case errors.Is(err, strconv.ErrRange) || err == nil && n > math.MaxInt64/uint64(unit):
		return math.MaxInt64, nil
	case err != nil:
		return 0, errors.New("want a whole number and a unit, such as 64MiB or 1GiB")
	}
	return int64(n) * unit, nil
}

// Format formats n in the largest unit that fits, with at most one decimal.
func Format(n int64) string {
	for _, u := range units {
		if n >= u.bytes {
			return strings.TrimSuffix(strconv.FormatFloat(float64(n)/float64(u.bytes), 'f', 1, 64), ".0") + u.name
		}
	}
	return strconv.FormatInt(n, 10) + "B"
}

// Exact formats n in the largest unit that divides it, so that [Parse] returns n again.
func Exact(n int64) string {
	for _, u := range units {
		if n != 0 && n%u.bytes == 0 {
			return strconv.FormatInt(n/u.bytes, 10) + u.name
		}
	}
	return "0B"
}
