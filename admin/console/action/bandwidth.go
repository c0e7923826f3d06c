package action

import (
	"strconv"

	"pstorage/admin"
	"pstorage/admin/size"
)

var bandwidth = Field{Name: "bandwidth", Label: "Bandwidth limit", Flag: "--bwlimit", Example: "50M", Hint: "In bytes per second.", Optional: true, More: true}

// bandwidth parses the field of that name; 0: unlimited.
func (t *task) bandwidth() (uint64, error) {
	limit, err := size.ParseBandwidth(t.text(bandwidth.Name))
	if err != nil {
		return 0, admin.Errorf(admin.Invalid, "invalid bandwidth limit %q: %w", t.text(bandwidth.Name), err)
	}
	return limit, nil
}

// bandwidthText never rounds, so that saving a form does not change the limit.
func bandwidthText(limit uint64) string {
	if limit == 0 {
		return ""
	}
	if n, err := size.Parse(size.Format(limit)); err == nil && n == limit {
		return size.Format(limit)
	}
	return strconv.FormatUint(limit, 10)
}
