// Package size reads and writes amounts of bytes as the commands show them, in binary units.
package size

import (
	"fmt"
	"math"
	"math/bits"
	"regexp"
	"strconv"
	"strings"
)

// units are in ascending order. Each one is 1024 times the previous one.
const units = "KMGTPE"

// A fraction of a unit is rounded up to a multiple of these, so that a disk of 1.1T has whole
// sectors: of 512 bytes, and of 4096 bytes if the unit is large enough.
const (
	smallStep = 512
	step      = 4096
)

// Parse parses a number with an optional unit: 512, 4K, 512M, 10G, 1.5T. "10GB", "10GiB" and "10
// GB" mean 10G. Fractions of a unit are rounded up to whole sectors.
func Parse(text string) (uint64, error) {
	number, shift := split(text)
	if whole, err := strconv.ParseUint(number, 10, 64); err == nil {
		if bits.Len64(whole)+shift > 63 {
			return 0, fmt.Errorf("size %q is too large", text)
		}
		return whole << shift, nil
	}
	fraction, err := strconv.ParseFloat(number, 64)
	if err != nil || fraction < 0 || math.IsNaN(fraction) || shift == 0 || strings.ContainsAny(number, "eExX_+-") {
		return 0, fmt.Errorf("invalid size %q (examples: 512M, 10G, 1.5TiB)", text)
	}
	if fraction = fraction * float64(uint64(1)<<shift); fraction >= 1<<62 {
		return 0, fmt.Errorf("size %q is too large", text)
	}
	whole := uint64(smallStep)
	if shift > 10 {
		whole = step
	}
	return (uint64(math.Ceil(fraction)) + whole - 1) / whole * whole, nil
}

// split cuts off the unit and returns it as a power of two.
func split(text string) (number string, shift int) {
	number = strings.ToUpper(strings.TrimSpace(text))
	number = strings.TrimSuffix(strings.TrimSuffix(number, "B"), "I")
	if number == "" {
		return number, 0
	}
	if at := strings.IndexByte(units, number[len(number)-1]); at >= 0 {
		return strings.TrimSpace(number[:len(number)-1]), 10 * (at + 1)
	}
	return number, 0
}

// Format formats an amount with about three digits and a binary unit: 512B, 4KiB, 1.6TiB, 105GiB.
// The result is one word, which Parse accepts.
func Format(n uint64) string {
	if n < 1024 {
		return fmt.Sprintf("%dB", n)
	}
	value, unit := float64(n), -1
	for value >= 1023.5 && unit < len(units)-1 {
		value, unit = value/1024, unit+1
	}
	text := fmt.Sprintf("%.0f", value)
	if value < 9.95 {
		text = strings.TrimSuffix(fmt.Sprintf("%.1f", value), ".0")
	}
	return text + units[unit:unit+1] + "iB"
}

// largeNumber matches an amount in a message that is hard to read in bytes.
var largeNumber = regexp.MustCompile(`\b\d{7,} bytes\b`)

// InText replaces the large amounts of bytes in a message as Format does, unless two different ones
// would then look the same.
func InText(message string) string {
	shown, alike := map[string]string{}, false
	text := largeNumber.ReplaceAllStringFunc(message, func(found string) string {
		n, err := strconv.ParseUint(strings.TrimSuffix(found, " bytes"), 10, 64)
		if err != nil {
			return found
		}
		amount := Format(n)
		alike = alike || shown[amount] != "" && shown[amount] != found
		shown[amount] = found
		return amount
	})
	if alike {
		return message
	}
	return text
}

// minBandwidth is the lowest bandwidth limit. A lower value probably lacks its unit.
const minBandwidth = 64 << 10

// ParseBandwidth parses a limit in bytes per second. The result is 0 for no limit.
func ParseBandwidth(text string) (uint64, error) {
	if text == "" || text == "0" || text == "none" {
		return 0, nil
	}
	n, err := Parse(text)
	if err != nil || n < minBandwidth || n > math.MaxInt64 {
		return 0, fmt.Errorf("use a size of at least %s, such as 50M, or 0 for no limit", Format(minBandwidth))
	}
	return n, nil
}
