package smart

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"

	"pstorage/meta/metapb"
)

var errNoJSON = errors.New("smartctl did not return JSON; version 7.0 or later is required")

// output has the fields of smartctl's JSON that matter here.
type output struct {
	Smartctl struct {
		Version  []int
		Messages []struct{ String string }
	}
	Model       string                  `json:"model_name"`
	SCSIModel   string                  `json:"scsi_model_name"`
	Serial      string                  `json:"serial_number"`
	Status      *struct{ Passed *bool } `json:"smart_status"`
	Temperature struct{ Current *int32 }

	Family       string                           `json:"model_family"`
	Firmware     string                           `json:"firmware_version"`
	RotationRate int                              `json:"rotation_rate"`
	ATA          struct{ Table []attribute }      `json:"ata_smart_attributes"`
	Statistics   struct{ Pages []statisticsPage } `json:"ata_device_statistics"`
	Endurance    struct {
		Percent *uint32 `json:"current_percent"`
	} `json:"endurance_used"` // from version 7.5

	GrownDefects   *uint64                 `json:"scsi_grown_defect_list"`
	PendingDefects struct{ Count *uint64 } `json:"scsi_pending_defects"`
	SCSIErrors     map[string]struct {
		Uncorrected uint64 `json:"total_uncorrected_errors"`
	} `json:"scsi_error_counter_log"`
	SCSIWear *uint32 `json:"scsi_percentage_used_endurance_indicator"`

	NVMe *struct {
		Warning        uint8   `json:"critical_warning"`
		Wear           *uint32 `json:"percentage_used"`
		Spare          int     `json:"available_spare"`
		SpareThreshold int     `json:"available_spare_threshold"`
		MediaErrors    float64 `json:"media_errors"` // a counter of 128 bits
	} `json:"nvme_smart_health_information_log"`
}

// attribute is one of an ATA disk.
type attribute struct {
	ID         int
	Name       string
	Value      *uint32 // normalized; nil: the attribute has none
	WhenFailed string  `json:"when_failed"`
	Flags      struct{ Prefailure bool }
	Raw        struct{ String string }
}

// result is what a check has found out about a disk.
type result struct {
	model, serial string
	smart         *metapb.Smart
}

// judge reads smartctl's JSON. If that says nothing about the disk's health, it returns the reason,
// and of the result only what identifies the disk.
func judge(text []byte) (result, error) {
	var o output
	var odd *json.UnmarshalTypeError // one field that a later version has changed does not spoil the others
	if err := json.Unmarshal(text, &o); err != nil && !errors.As(err, &odd) || len(o.Smartctl.Version) == 0 {
		return result{}, errNoJSON
	}
	r := result{model: cmp.Or(o.Model, o.SCSIModel), serial: o.Serial}
	v := verdict{&metapb.Smart{Celsius: o.Temperature.Current, Defects: map[string]uint64{}}}
	if o.Status != nil && o.Status.Passed != nil {
		v.State = metapb.Smart_OK
		if !*o.Status.Passed && o.NVMe == nil { // the warnings of NVMe say more
			v.find(metapb.Smart_FAILING, "the disk predicts imminent failure")
		}
	}
	v.ata(&o)
	v.scsi(&o)
	v.nvme(&o)
	switch {
	case o.NVMe != nil:
		v.wear(o.NVMe.Wear)
	case o.SCSIWear != nil:
		v.wear(o.SCSIWear)
	default:
		v.ataWear(&o)
	}
	if v.State == metapb.Smart_UNKNOWN {
		return r, o.reason()
	}
	r.smart = v.Smart
	return r, nil
}

// noVerdict is the reason of a disk that is unsupported or spun down.
type noVerdict struct{ error }

// reason returns why the output says nothing about the disk's health.
func (o *output) reason() error {
	m := o.Smartctl.Messages
	if len(m) == 0 {
		return noVerdict{errors.New("S.M.A.R.T. is unsupported or disabled on this disk")}
	}
	err := fmt.Errorf("smartctl: %s", m[0].String)
	if strings.Contains(m[0].String, "Permission denied") { // smartctl has no code for it
		return err
	}
	return noVerdict{err}
}

// verdict collects the findings about a disk.
type verdict struct{ *metapb.Smart }

func (v verdict) find(state metapb.Smart_State, format string, args ...any) {
	v.State = max(v.State, state)
	v.Findings = append(v.Findings, fmt.Sprintf(format, args...))
}

// count notes a counter that should be 0.
func (v verdict) count(name string, n uint64) {
	v.Defects[name], v.State = n, max(v.State, metapb.Smart_OK)
	if words := strings.ReplaceAll(name, "_", " "); n == 1 {
		v.find(metapb.Smart_WARN, "1 %s", strings.TrimSuffix(words, "s"))
	} else if n > 1 {
		v.find(metapb.Smart_WARN, "%d %s", n, words)
	}
}

// ataCounters are the attributes that count defects. Some SSDs count other things under the same
// numbers, such as what was read, so the name that smartctl knows for the model has to fit too.
var ataCounters = map[int]struct {
	counter string
	names   *regexp.Regexp
}{
	5:   {"reallocated_sectors", regexp.MustCompile(`(?i)realloc|retired|bad`)},
	187: {"uncorrected_errors", regexp.MustCompile(`(?i)uncorr|_UE_|_Unc_|read_fail`)},
	196: {"reallocation_events", regexp.MustCompile(`(?i)realloc`)},
	197: {"pending_sectors", regexp.MustCompile(`(?i)pending_sec`)},
	198: {"uncorrectable_sectors", regexp.MustCompile(`(?i)uncorr`)},
}

func (v verdict) ata(o *output) {
	for _, a := range o.ATA.Table {
		if c, counts := ataCounters[a.ID]; counts && c.names.MatchString(a.Name) {
			v.count(c.counter, leadingNumber(a.Raw.String))
		}
		if a.WhenFailed == "now" && a.Flags.Prefailure {
			v.find(metapb.Smart_FAILING, "%s has crossed its failure threshold", a.Name)
		}
	}
}

// leadingNumber returns the counter in a raw value as smartctl writes it. Some vendors keep other
// numbers in the same bytes: "0 (2000 0)".
func leadingNumber(raw string) uint64 {
	digits := raw[:len(raw)-len(strings.TrimLeft(raw, "0123456789"))]
	n, _ := strconv.ParseUint(digits, 10, 64)
	return n
}

func (v verdict) scsi(o *output) {
	if o.GrownDefects != nil {
		v.count("reallocated_sectors", *o.GrownDefects)
	}
	if len(o.SCSIErrors) > 0 {
		n := uint64(0)
		for _, e := range o.SCSIErrors {
			n += e.Uncorrected
		}
		v.count("uncorrected_errors", n)
	}
	if n := o.PendingDefects.Count; n != nil {
		v.count("pending_sectors", *n)
	}
}

// nvmeWarnings are the bits of an NVMe device's critical warning, from the lowest.
var nvmeWarnings = []struct {
	state metapb.Smart_State
	what  string
}{
	{metapb.Smart_FAILING, "spare capacity is low"},
	{metapb.Smart_WARN, "the temperature is out of range"},
	{metapb.Smart_FAILING, "reliability is degraded"},
	{metapb.Smart_FAILING, "the disk has become read-only"},
	{metapb.Smart_FAILING, "power-loss protection has failed"},
	{metapb.Smart_FAILING, "persistent memory is unreliable"},
	{metapb.Smart_WARN, "critical warning 0x40 is set"},
	{metapb.Smart_WARN, "critical warning 0x80 is set"},
}

func (v verdict) nvme(o *output) {
	if o.NVMe == nil {
		return
	}
	for bit, w := range nvmeWarnings {
		if o.NVMe.Warning&(1<<bit) != 0 {
			v.find(w.state, "%s", w.what)
		}
	}
	v.count("media_errors", uint64(min(max(o.NVMe.MediaErrors, 0), 1<<63)))
	v.spares(o.NVMe.Spare, o.NVMe.SpareThreshold)
}
