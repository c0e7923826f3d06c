package smart

import (
	"strings"
	"testing"

	"pstorage/itest/harness/atadisk"
	"pstorage/meta/metapb"
)

// report returns smartctl's JSON with these fields.
func report(fields string) string { return `{"smartctl": {"version": [7, 3]}, ` + fields + `}` }

const passed = `"smart_status": {"passed": true}, `

func attributes(rows string) string {
	return report(passed + `"ata_smart_attributes": {"table": [` + rows + `]}`)
}

func nvme(fields string) string {
	return report(`"smart_status": {"passed": false}, "nvme_smart_health_information_log": {` + fields + `}`)
}

var verdicts = map[string]struct {
	json     string
	state    metapb.Smart_State
	findings string
}{
	"an SSD that counts reads as 198": {attributes(`{"id": 198, "name": "Host_Reads_GiB", "raw": {"string": "5120"}}`), metapb.Smart_OK, ""},
	"more numbers in a raw value": {attributes(`{"id": 5, "name": "Reallocated_Sector_Ct", "raw": {"value": 131072000, "string": "0 (2000 0)"}}`),
		metapb.Smart_OK, ""},
	"retired blocks of an SSD": {attributes(`{"id": 5, "name": "Retired_Block_Count", "raw": {"string": "1"}}`),
		metapb.Smart_WARN, "1 reallocated sector"},
	"reads that have failed": {attributes(`{"id": 187, "name": "Reported_Uncorrect", "raw": {"string": "12"}}`),
		metapb.Smart_WARN, "12 uncorrected errors"},
	"reads that have failed on an SSD": {attributes(`{"id": 187, "name": "Total_Unc_NAND_Reads", "raw": {"string": "1"}}`),
		metapb.Smart_WARN, "1 uncorrected error"},
	"something else as 187": {attributes(`{"id": 187, "name": "Unknown_JMF_Attribute", "raw": {"string": "12"}}`), metapb.Smart_OK, ""},
	"once too warm":         {attributes(`{"id": 190, "name": "Airflow_Temperature_Cel", "when_failed": "past"}`), metapb.Smart_OK, ""},
	"a field of another type": {report(passed + `"temperature": {"current": "warm"}, "scsi_grown_defect_list": 2`),
		metapb.Smart_WARN, "2 reallocated sectors"},
	"SCSI with corrected errors": {report(passed +
		`"scsi_grown_defect_list": 0, "scsi_error_counter_log": {"read": {"total_errors_corrected": 99}}`), metapb.Smart_OK, ""},
	"SCSI with uncorrected errors": {report(passed + `"scsi_error_counter_log": {"read": {"total_uncorrected_errors": ` +
		`2}, "write": {"total_uncorrected_errors": 1}}`), metapb.Smart_WARN, "3 uncorrected errors"},
	"SCSI that predicts its failure": {report(`"smart_status": {"passed": false}`), metapb.Smart_FAILING, "the disk predicts imminent failure"},
	"a SCSI SSD that is worn out": {report(passed + `"scsi_percentage_used_endurance_indicator": 100`),
		metapb.Smart_WARN, "100% of the rated endurance is used"},
	"SCSI with pending defects":    {report(passed + `"scsi_pending_defects": {"count": 2}`), metapb.Smart_WARN, "2 pending sectors"},
	"SCSI without pending defects": {report(passed + `"scsi_pending_defects": {"count": 0}`), metapb.Smart_OK, ""},
	"NVMe in middle age":           {nvme(`"percentage_used": 89, "available_spare": 20, "available_spare_threshold": 10`), metapb.Smart_OK, ""},
	"NVMe with a high threshold":   {nvme(`"available_spare": 100, "available_spare_threshold": 99`), metapb.Smart_OK, ""},
	"NVMe with few spares":         {nvme(`"available_spare": 12, "available_spare_threshold": 10`), metapb.Smart_WARN, "97% of the spare capacity is used"},
	"NVMe that is nearly worn out": {nvme(`"critical_warning": 0, "percentage_used": 90, "media_errors": 0`),
		metapb.Smart_WARN, "90% of the rated endurance is used"},
	"wear at an early threshold": {attributes(`{"id": 231, "name": "SSD_Life_Left", "value": 15, "when_failed": "now"}`),
		metapb.Smart_WARN, "SSD_Life_Left has crossed its threshold"},
	"NVMe that is too hot": {nvme(`"critical_warning": 2`), metapb.Smart_WARN, "the temperature is out of range"},
	"NVMe without spares, with errors": {nvme(`"critical_warning": 9, "media_errors": 7`), metapb.Smart_FAILING,
		"spare capacity is low, the disk has become read-only, 7 media errors"},
}

func TestDisksAreJudgedByTheirDefectsAndTheirOwnWarnings(t *testing.T) {
	for name, c := range verdicts {
		r, err := judge([]byte(c.json))
		if err != nil || r.smart.State != c.state || strings.Join(r.smart.Findings, ", ") != c.findings {
			t.Errorf("%s: %v, %v; want %v for %q", name, r.smart, err, c.state, c.findings)
		}
	}
}

func TestOutputWithoutAVerdictGivesTheReason(t *testing.T) {
	for text, want := range map[string]string{
		"=======> UNRECOGNIZED OPTION: json":                                               "version 7.0",
		`{"smartctl": {"version": [7, 3]`:                                                  "version 7.0",
		`{"smartctl": {"version": [7, 3], "messages": [{"string": "Permission denied"}]}}`: "smartctl: Permission denied",
		report(`"model_name": "Virtual disk"`):                                             "unsupported or disabled",
	} {
		if _, err := judge([]byte(text)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", text, err, want)
		}
	}
}

func TestTheRealSmartctlIsUnderstood(t *testing.T) {
	program := atadisk.New(t)
	for _, c := range []struct {
		disk     atadisk.Disk
		state    metapb.Smart_State
		findings string
	}{
		{atadisk.Disk{}, metapb.Smart_OK, ""},
		{atadisk.Disk{Reallocated: 8}, metapb.Smart_WARN, "8 reallocated sectors"},
		{atadisk.Disk{Events: 1, Pending: 2, Uncorrectable: 3}, metapb.Smart_WARN, "1 reallocation event, 2 pending sectors, 3 uncorrectable sectors"},
		{atadisk.Disk{Reallocated: 4000, Failing: true}, metapb.Smart_FAILING,
			"the disk predicts imminent failure, 4000 reallocated sectors, Reallocated_Sector_Ct has crossed its failure threshold"},
	} {
		program.Answer(c.disk)
		r, err := New(Config{Program: program.Path}).check(t.Context(), "sda")
		if err != nil || r.smart.State != c.state || strings.Join(r.smart.Findings, ", ") != c.findings {
			t.Fatalf("%+v: %v, %v; want %v for %q", c.disk, r.smart, err, c.state, c.findings)
		}
		if r.model != atadisk.Model || r.serial != atadisk.Serial || r.smart.GetCelsius() != atadisk.Celsius {
			t.Errorf("model %q, serial %q, %v", r.model, r.serial, r.smart)
		}
	}
}

func FuzzJudge(f *testing.F) {
	for _, c := range verdicts {
		f.Add([]byte(c.json))
	}
	f.Fuzz(func(t *testing.T, text []byte) {
		r, err := judge(text)
		if (err == nil) == (r.smart.GetState() == metapb.Smart_UNKNOWN) || (r.smart.GetState() > metapb.Smart_OK) != (len(r.smart.GetFindings()) > 0) {
			t.Errorf("%v, %v", r.smart, err)
		}
	})
}
