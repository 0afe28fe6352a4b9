package input

import (
	"fmt"
	"strconv"
	"strings"
)

// sizeUnits holds the units in lower case. Those that Redis has mean the same as in memtoull, in redis src/util.c.
var sizeUnits = map[string]int64{
	"": 1, "b": 1, "byte": 1, "bytes": 1,
	"k": 1e3, "kb": 1 << 10, "ki": 1 << 10, "kib": 1 << 10,
	"m": 1e6, "mb": 1 << 20, "mi": 1 << 20, "mib": 1 << 20,
	"g": 1e9, "gb": 1 << 30, "gi": 1 << 30, "gib": 1 << 30,
	"t": 1e12, "tb": 1 << 40, "ti": 1 << 40, "tib": 1 << 40,
}

// Size reads a number of bytes, such as 4096, 1G, 1gb or 1.5 GiB. The units k, M, G and T are powers of 1,000; kb, Ki, KiB
// and their like are powers of 1,024. Their case does not matter. A fraction needs a unit, and is rounded down to whole bytes.
func Size(s string) (int64, error) {
	const form = "is not a size such as 4096, 512MiB or 1.5G"
	all := terms(s)
	if len(all) != 1 {
		return 0, fmt.Errorf("%.40q %s", s, form)
	}
	t := all[0]
	unit, known := sizeUnits[strings.ToLower(t.unit)]
	if !known {
		return 0, badUnit(s, form)
	}
	n, fits := floor(t.times(unit))
	switch {
	case unit == 1 && strings.Contains(t.digits, "."):
		return 0, fmt.Errorf("%.40q %s: a fraction needs a unit", s, form)
	case !fits:
		return 0, fmt.Errorf("%.40q is too large a size", s)
	case n == 0 && t.number.Sign() != 0: // zero often means no limit
		return 0, badUnit(s, "is less than a byte")
	}
	return n, nil
}

// Rate reads a number of bytes a second: a [Size], which may end in "/s".
func Rate(s string) (int64, error) {
	s = strings.TrimSpace(s)
	return Size(strings.TrimSuffix(strings.TrimSuffix(s, "/s"), "/S"))
}

// FormatSize returns n in the greatest unit that divides it, such as 512MiB or 1G. [Size] reads it back.
func FormatSize(n int64) string {
	for _, name := range [...]string{"TiB", "T", "GiB", "G", "MiB", "M", "KiB", "k", "B"} {
		if unit := sizeUnits[strings.ToLower(name)]; n != 0 && n%unit == 0 {
			return strconv.FormatInt(n/unit, 10) + name
		}
	}
	return "0"
}
