package smart

import (
	"regexp"
	"slices"
	"strings"

	"pstorage/meta/metapb"
)

// wornPercent is the share of an SSD's endurance or spare capacity from which it needs a successor.
const wornPercent = 90

// statisticsPage is a page of an ATA disk's device statistics. An entry that is not valid has no
// value.
type statisticsPage struct {
	Number int
	Table  []struct {
		Offset int
		Value  *uint32
	}
}

// The place of "Percentage Used Endurance Indicator" in the device statistics.
const (
	ssdPage         = 7
	enduranceOffset = 8
)

// Vendors use the same attribute IDs for unrelated things, so only the names count, which smartctl
// takes from its database of models.
var (
	lifeLeft = regexp.MustCompile(`^(SSD_Life_?Left.*|SSD_Remaining_Life_Perc|Remaining_Life(time_Perc)?|Lifetime_Left|` +
		`((Sys_)?Percent_|Perc_Rated_|PCT_|Drive_?)?Life(time)?_Remain(ing)?(%|_Percent)?)$`)
	lifeUsed = regexp.MustCompile(`^(Percent_|Perc_Rated_|Drive_?)Life(time)?_Used%?$`)
	// smartctl gives these names to the attributes 177 and 233 of unknown models too.
	lifeGuessed = regexp.MustCompile(`^(Wear_Leveling_Count|Media_Wearout_Indicator)$`)

	phison = regexp.MustCompile(`(?i)phison|SA400`)
	hynix  = regexp.MustCompile(`(?i)hynix|\bHFS`)
)

func (v verdict) wear(percent *uint32) {
	if v.Wear = percent; v.GetWear() >= wornPercent {
		v.find(metapb.Smart_WARN, "%d%% of the rated endurance is used", v.GetWear())
	}
}

// spares warns before an NVMe disk's spare capacity falls to the threshold at which it fails.
func (v verdict) spares(available, threshold int) {
	if threshold <= 0 || threshold >= 100 || available < threshold {
		return // virtual disks have no threshold, and below it the disk has its own warning
	}
	if used := 100 * (100 - available) / (100 - threshold); used >= wornPercent {
		v.find(metapb.Smart_WARN, "%d%% of the spare capacity is used", used)
	}
}

// ataWear judges the wear of a SATA SSD.
func (v verdict) ataWear(o *output) {
	if o.RotationRate > 0 {
		return
	}
	v.wear(o.enduranceUsed())
	for _, a := range o.ATA.Table {
		// Some vendors set the threshold of such an attribute earlier than wornPercent.
		if a.WhenFailed == "now" && !a.Flags.Prefailure && o.usedBy(a) != nil && v.GetWear() < wornPercent {
			v.find(metapb.Smart_WARN, "%s has crossed its threshold", a.Name)
		}
	}
}

// enduranceUsed returns the percentage from the most reliable source that a SATA SSD has, or nil.
func (o *output) enduranceUsed() *uint32 {
	standard := o.statistic(ssdPage, enduranceOffset)
	if standard != nil && *standard > 0 { // some firmware never updates it
		return standard
	}
	var named, guessed []uint32
	hasAttribute := false
	for _, a := range o.ATA.Table {
		guess := lifeGuessed.MatchString(a.Name)
		hasAttribute = hasAttribute || guess || lifeLeft.MatchString(a.Name)
		if used := o.usedBy(a); used != nil && guess {
			guessed = append(guessed, *used)
		} else if used != nil {
			named = append(named, *used)
		}
	}
	for _, figures := range [][]uint32{named, guessed} {
		if len(figures) > 0 {
			highest := slices.Max(figures)
			return &highest
		}
	}
	if standard != nil || hasAttribute { // smartctl's own figure would be a guess from what was rejected here
		return standard
	}
	return o.Endurance.Percent
}

func (o *output) statistic(page, offset int) *uint32 {
	for _, p := range o.Statistics.Pages {
		for _, entry := range p.Table {
			if p.Number == page && entry.Offset == offset {
				return entry.Value
			}
		}
	}
	return nil
}

// usedBy returns the percentage of the endurance that is used according to an attribute, or nil if
// the attribute does not tell.
func (o *output) usedBy(a attribute) *uint32 {
	raw, model := leadingNumber(a.Raw.String), o.Family+" "+o.Model
	var used uint32
	switch left := lifeLeft.MatchString(a.Name); {
	case lifeUsed.MatchString(a.Name) && raw <= 255:
		used = uint32(raw)
	case left && strings.HasSuffix(a.Name, "(0.01%)") && 0 < raw && raw <= 100*100:
		used = uint32(100*100-raw) / 100
	case left && raw <= 100 && o.rawIsLifeLeft(a, model):
		used = uint32(100 - raw)
	case a.Value == nil || *a.Value > 100:
		return nil
	case left, lifeGuessed.MatchString(a.Name) && countsDown(a, raw, model):
		used = 100 - *a.Value
	default:
		return nil
	}
	return &used
}

// rawIsLifeLeft reports whether the normalized value is constant or runs backward on this model.
func (o *output) rawIsLifeLeft(a attribute, model string) bool {
	return a.Name == "Remaining_Lifetime_Perc" ||
		strings.HasPrefix(a.Name, "SSD_Life_Left") && phison.MatchString(model) && o.Firmware != "03070009"
}

// countsDown reports whether an attribute in lifeGuessed runs from 100 to 0 with wear. Statistics
// that only share its number, as on SandForce controllers, have a constant value of 0.
func countsDown(a attribute, raw uint64, model string) bool {
	const fewestCycles = 100 // no flash memory is rated for fewer erase cycles
	if a.Name == "Wear_Leveling_Count" {
		return *a.Value > 0 || raw >= fewestCycles || a.WhenFailed == "now"
	}
	countsUp := a.ID == 230 || hynix.MatchString(model) // 230 is Western Digital's and SanDisk's
	return !countsUp && (*a.Value > 0 || raw == 0 && a.WhenFailed == "now")
}
