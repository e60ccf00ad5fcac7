// Package options parses the comma-separated key=value settings in rafttransport.Config.Arg.
package options

import (
	"fmt"
	"math"
	"regexp"
	"strconv"
	"strings"
	"time"
)

// A Set parses the value of one option. Its errors begin with the value.
type Set func(value string) error

// Parse passes each option in arg to the Set for its key. Errors include usage, which
// lists the valid options.
func Parse(arg, usage string, keys map[string]Set) error {
	if arg == "" {
		return nil
	}
	seen := map[string]bool{}
	for item := range strings.SplitSeq(arg, ",") {
		key, value, _ := strings.Cut(item, "=")
		set := keys[key]
		switch {
		case set == nil:
			return fmt.Errorf("unknown option %q: want %s", key, usage)
		case seen[key]:
			return fmt.Errorf("option %q is given twice", key)
		}
		seen[key] = true
		if err := set(value); err != nil {
			return fmt.Errorf("option %s: %w; want %s", key, err, usage)
		}
	}
	return nil
}

// Int parses a number from low to high.
func Int(into *int, low, high int) Set {
	return func(value string) error {
		n, err := strconv.Atoi(value)
		if err != nil {
			return fmt.Errorf("%q is not a number", value)
		}
		if n < low || n > high {
			return fmt.Errorf("%d is not between %d and %d", n, low, high)
		}
		*into = n
		return nil
	}
}

// Duration parses a positive duration. Many APIs treat zero as no deadline, which would
// let an unresponsive peer block its caller forever.
func Duration(into *time.Duration) Set {
	return func(value string) error {
		d, err := time.ParseDuration(value)
		if err == nil && d <= 0 {
			err = fmt.Errorf("%q is not positive", value)
		}
		if err != nil {
			return err
		}
		*into = d
		return nil
	}
}

// sizePattern matches the sizes of storage/bytesize, which this module does not depend on.
var sizePattern = regexp.MustCompile(`^(?:([0-9]+)B?|([0-9]+(?:\.[0-9]+)?)([KMGT])iB?)$`)

// Size parses a size such as 1.5GiB, from low to high bytes.
func Size(into *int64, low, high int64) Set {
	return func(value string) error {
		if m := sizePattern.FindStringSubmatch(value); m != nil {
			n, _ := strconv.ParseFloat(m[1]+m[2], 64) // infinite if it is too large
			if n = math.Ceil(math.Ldexp(n, 10*strings.Index("BKMGT", m[3]))); n >= float64(low) && n <= float64(high) {
				*into = int64(n)
				return nil
			}
		}
		return fmt.Errorf("%q is not a size in that range", value)
	}
}
