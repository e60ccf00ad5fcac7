// Package bytesize parses and formats byte sizes such as 64MiB, as used in flags and log
// store settings.
package bytesize

import (
	"errors"
	"fmt"
	"math"
	"math/big"
	"regexp"
	"strconv"
	"strings"
	"sync"
)

var units = []struct {
	name  string
	bytes int64
}{{"TiB", 1 << 40}, {"GiB", 1 << 30}, {"MiB", 1 << 20}, {"KiB", 1 << 10}, {"B", 1}}

var sizePattern = sync.OnceValue(func() *regexp.Regexp {
	return regexp.MustCompile(`(?i)^(?:([0-9]+)B?|([0-9]+(?:\.[0-9]+)?)([KMGT]i)B?)$`)
})

var decimalPattern = sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(`(?i)^([0-9]+(?:\.[0-9]+)?)([KMGT]B?)$`) })

// Parse parses a number of bytes, or a number with a unit from B to TiB. From KiB on, the number may
// have a fraction, which is rounded up to whole bytes, and the unit may lack its B, as in Kubernetes.
// Case does not matter. Units such as MB are refused, because programs disagree on their meaning.
// A value that overflows an int64 yields [math.MaxInt64], so that range checks reject it.
func Parse(s string) (int64, error) {
	m := sizePattern().FindStringSubmatch(s)
	if decimal := decimalPattern().FindStringSubmatch(s); decimal != nil {
		return 0, fmt.Errorf("%s can mean a power of 1000 or of 1024: write %s%siB, or a whole number of bytes", decimal[2], decimal[1], strings.ToUpper(decimal[2][:1]))
	}
	if m == nil {
		return 0, errors.New("want a whole number of bytes, or a number with KiB, MiB, GiB or TiB, such as 1.5GiB")
	}
	whole, fraction, _ := strings.Cut(m[1]+m[2], ".")
	n, _ := new(big.Int).SetString(whole+fraction, 10) // they are digits
	for _, u := range units {
		if strings.EqualFold(u.name, m[3]+"B") {
			n.Mul(n, big.NewInt(u.bytes))
		}
	}
	scale := new(big.Int).Exp(big.NewInt(10), big.NewInt(int64(len(fraction))), nil)
	if _, rest := n.QuoRem(n, scale, new(big.Int)); rest.Sign() > 0 {
		n.Add(n, big.NewInt(1))
	}
	if !n.IsInt64() {
		return math.MaxInt64, nil
	}
	return n.Int64(), nil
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
