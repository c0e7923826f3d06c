package smart

import (
	"fmt"
	"strings"
	"testing"

	"pstorage/meta/metapb"
)

func row(id int, name string, value, raw int) string {
	return fmt.Sprintf(`{"id": %d, "name": %q, "value": %d, "raw": {"string": "%d"}}`, id, name, value, raw)
}

func statistics(entry string) string {
	return `"ata_device_statistics": {"pages": [{"number": 1, "table": [{"offset": 8, "value": 95}]}, ` +
		`{"number": 7, "table": [{"offset": 8` + entry + `}]}]}, `
}

func TestTheWearOfSATASSDsIsReadAsEachVendorMeansIt(t *testing.T) {
	const unknown = -1
	const a400, guess = `"model_family": "Phison Driven SSDs", `, `"endurance_used": {"current_percent": 100}, `
	for name, c := range map[string]struct {
		fields string
		rows   []string
		used   int
	}{
		"device statistics":          {statistics(`, "value": 104`), nil, 104},
		"statistics over attributes": {statistics(`, "value": 3`), []string{row(231, "SSD_Life_Left", 3, 97)}, 3},
		"invalid statistics":         {statistics(""), nil, unknown},
		"statistics that stay at 0":  {statistics(`, "value": 0`), []string{row(177, "Wear_Leveling_Count", 4, 2900)}, 96},
		"only smartctl's figure":     {guess, nil, 100},
		"Samsung":                    {"", []string{row(177, "Wear_Leveling_Count", 1, 2981)}, 99},
		"Intel":                      {"", []string{row(233, "Media_Wearout_Indicator", 8, 0)}, 92},
		"new Micron":                 {"", []string{row(202, "Percent_Lifetime_Remain", 100, 0)}, 0},
		"worn Micron":                {"", []string{row(202, "Percent_Lifetime_Remain", 0, 100)}, 100},
		"older Micron":               {"", []string{row(202, "Perc_Rated_Life_Used", 7, 93)}, 93},
		"Dell firmware":              {"", []string{row(233, "Total_LBAs_Written", 100, 9), row(245, "Percent_Life_Remaining", 5, 5)}, 95},
		"worn Silicon Motion":        {"", []string{row(169, "Remaining_Lifetime_Perc", 100, 2), row(177, "Wear_Leveling_Count", 100, 0)}, 98},
		"SanDisk in hundredths":      {"", []string{row(178, "SSD_LifeLeft(0.01%)", 100, 450)}, 95},
		"new SanDisk":                {"", []string{row(173, "Percent_Life_Used", 100, 0), row(178, "SSD_LifeLeft(0.01%)", 100, 9990)}, 0},
		"SanDisk without raw value":  {"", []string{row(178, "SSD_LifeLeft(0.01%)", 4, 0)}, 96},
		"life used":                  {"", []string{row(173, "Percent_Life_Used", 100, 93)}, 93},
		"drive life used":            {"", []string{row(173, "Drive_Life_Used%", 100, 91), row(245, "DriveLife_Used%", 100, 92)}, 92},
		"SSSTC":                      {"", []string{row(181, "Sys_Percent_Life_Remain", 6, 6)}, 94},
		"new Phison":                 {a400 + guess, []string{row(231, "SSD_Life_Left", 0, 100)}, 0},
		"worn Phison":                {a400, []string{row(231, "SSD_Life_Left", 100, 4)}, 96},
		"Phison without raw value":   {a400 + `"firmware_version": "03070009", `, []string{row(231, "SSD_Life_Left", 100, 0)}, 0},
		"Western Digital counts up":  {"", []string{row(230, "Media_Wearout_Indicator", 1, 272)}, unknown},
		"SK hynix counts up":         {`"model_name": "SK hynix SC311", `, []string{row(233, "Media_Wearout_Indicator", 3, 98)}, unknown},
		"unknown SandForce":          {guess, []string{row(177, "Wear_Leveling_Count", 0, 3), row(233, "Media_Wearout_Indicator", 0, 811)}, unknown},
		"other things at these IDs":  {"", []string{row(177, "Wear_Range_Delta", 0, 1), row(231, "Temperature_Celsius", 9, 9)}, unknown},
		"a value that is no percent": {"", []string{row(177, "Wear_Leveling_Count", 200, 0)}, unknown},
		"a hard disk":                {`"rotation_rate": 7200, `, []string{row(233, "Media_Wearout_Indicator", 1, 0)}, unknown},
	} {
		r, err := judge([]byte(report(passed + c.fields + `"ata_smart_attributes": {"table": [` + strings.Join(c.rows, ",") + `]}`)))
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		used := unknown
		if r.smart.Wear != nil {
			used = int(*r.smart.Wear)
		}
		if used != c.used || (r.smart.State == metapb.Smart_WARN) != (c.used >= 90) {
			t.Errorf("%s: %v; want %d%% used", name, r.smart, c.used)
		}
	}
}
